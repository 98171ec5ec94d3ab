// Package dataset loads training data for the built-in models: the embedded digits, image sets in the IDX format, and
// users' data frames and libsvm files. To read Parquet, a program must also import tributary/internal/builtin/dataset/parquet. Only the
// programs tributary and worker link the reader of Excel workbooks.
//
// docs/data.md is the guide for users. The exact rules follow here. A file is read in two passes: the first decides
// what each column holds, and the second converts the cells. Training, prediction and world.stored read the same
// formats. A stored job of an earlier release has exceptions to these rules, in [Source.Rules].
//
// # Names and rows
//
// The separator is detected among tab, semicolon, bar and comma. The first line holds the names if it is unlike the
// rows: words over numbers, words that do not occur below, or numbers such as 0,1,2 and years. Its repetitions, as in
// concatenated files, are left out. Without names, columns count from 1.
//
// A field that names a column may use another letter case than the file, if no column matches exactly. A name that then
// fits two columns is refused.
//
// Empty rows and columns are left out, and so are titles and comments above the names, a row of units below them, and
// the index of a data frame. An index is a first column of distinct integers without a name, or __index_level_0__.
//
// # Cells
//
// A column holds numbers, dates or words. Lists, objects and binary data must be left out with data.ignore.
//
// Numbers may be formatted, as in 1.400, 1,400, 1 400, 1'400, 12 kg, 44 % and $250, if all cells of the column are
// numbers. Whether a point or a comma is the decimal mark follows from the column, and then from the other columns.
//
// A date becomes seconds since 1970 in UTC, and a time of day seconds since midnight. Understood are notations such as
// "2024-01-31 14:30+01:00", "31.01.2024", "1/31/24 2:30 PM" and "31 Jan 2024". The column must decide the order of day
// and month.
//
// The encoding of accents, no-break spaces and surrounding spaces do not distinguish words. The lower-case, capitalised
// and upper-case spellings are one word if it has three or more letters, or is "no". A column with other words that differ
// only in capitals, width, spaces, a last point or ß for ss is refused. With data.words all its spellings then stay apart,
// and with data.alike they are merged.
//
// A feature of whole numbers holds codes if one has a leading zero and three or more digits, or if the last word of its
// name is zip, code or id. Up to 64 codes are words, which match by value. With more, such a name is refused, and other
// columns are amounts. Such a name over other numbers, as in 250.10, is refused unless they have a unit. data.numbers
// turns these rules off.
//
// A cell is missing if it is empty, ?, NA, N/A, #N/A, NaN or null. Among numbers, None, - and the errors of spreadsheets
// are missing too. In a column of data.words, only an empty cell is.
//
// # Labels
//
// A label of numbers is continuous if it has more than 4,096 different values, or more than a third of at least ten
// rows, or more than 20 when some have fractions. With a unit, as in $1,250, they must exceed 4,096 or two thirds of
// the rows. Other labels are classes, unless data.regression or the job's schema says otherwise.
//
// In a large table, whole amounts such as prices repeat too often for that test. A label of
// whole numbers is therefore also continuous if it has more than 100 different values, a gap in their numbering, and a
// value that occurs only once. It keeps its classes in two cases:
//
//   - It looks like codes: all numbers have equally many digits, one has a leading zero, or the column's name has a word
//     such as id, code, zip, class, label or category, as in product_id and ZipCode.
//   - The job needs classes: it has a setting that a regression refuses, searches for the best accuracy, names a
//     classifier or a schema with classes, or is private without a schema.
//
// Any other label of more than 20 different numbers is refused, unless a leading zero or the end of its name marks codes,
// the job needs classes, or the numbers have no unit, start at 0 or 1 and leave at most a tenth of their range unused.
//
// # Formats
//
// Text is UTF-8, UTF-16 with a byte order mark, or in the encoding that is named for the file. A mark overrides the name.
//
// CSV may end its lines with CR, LF and CRLF in any mixture. A CR without quotes stays in its cell if the rows fit that
// way.
//
// In JSON, null and NaN are missing cells, and Infinity among numbers is refused. So is a file whose rows times
// features exceed 64 times its bytes, as in libsvm.
//
// In Parquet, a column of text holds words, as if data.words named it, unless it has dates. A ClassLabel of Hugging
// Face has its names, and -1 is a missing cell. The index of a data frame is left out, unless data.label, data.client or
// data.columns names it. Hadoop's LZ4, which Spark writes for "lz4", and LZO are refused.
//
// A sheet of a workbook is read like its CSV file, with the stored values of numbers, dates and formulas. A percent
// cell is 44%, unrounded. Among words, a number has its shortest form. The workbook is held in memory. The cells
// that a table declares as its totals are left out. If the workbook asks to be calculated when it is opened, a used
// column whose formulas all hold 0 is refused.
//
// In libsvm, qid defines the lists of a ranking loss, the weight in label:weight is skipped, and indexes may come in any
// order.
//
// # Folders of parts
//
// The parts are all Parquet or CSV files, also in subfolders, in the order of their names: part.2 precedes part.10.
// Names that begin with _ or . are skipped. Line numbers in messages count through all parts. The columns are those of
// the first part, matched by name, and a CSV part need not repeat the header.
//
// A folder year=2024 adds the column year. Such columns come first, so the default label is never one of them. Refused
// are parts with other columns, fewer parts than -of-00003 promises, and a folder that is still being written.
//
// # New rows
//
// Prediction and federated sites read a file by a schema. Names of columns may differ in capitals. A word that the schema
// has exactly wins over its other spellings. In a feature, a look-alike such as m for M is refused.
//
// A cell such as 1.400 or 03/04/2024 is read by the first of these that applies: the file's decimal mark, if it is named;
// a cell of its column that proves the notation; such a cell in another column of the schema; the training's notation.
// The last is refused if an unused column contradicts it, or a separator other than the training's does: commas go with a
// decimal point, and semicolons with a decimal comma. A stream is judged by its rows so far, and is refused if a later row
// contradicts an earlier decision. Among percentages, a plain number within ±1 is refused, unless it is 0.
//
// A site refuses a file with a class that the schema lacks, a column in which most cells are unknown words, or other
// values in a column that the schema has as constant. It warns if a column's median lies outside the schema's range by a
// tenth of its width, or any value by ten times that width.
//
// A numeric column of a schema needs min and max, and a standardised one also center and scale.
package dataset

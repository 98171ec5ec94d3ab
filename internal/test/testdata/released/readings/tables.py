"""Writes made-up tables that the versions of the reading rules read differently. Needs pyarrow and XlsxWriter."""

import csv
import random

import pyarrow
import pyarrow.parquet
import xlsxwriter

draw = random.Random(1)


def write(name: str, header: list[str], rows: list[list[object]]) -> None:
    with open(name, "w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows([header, *rows])


# Version 1 reads the index as a feature, and the dates as words. 6 standardises, and 7 reads the rent as a number.
# Today's rules also merge the cities, and read the postcodes as words.
write(
    "flats.csv",
    ["", "free", "city", "zip", "area", "rent"],
    [
        [index, f"2024-01-{1 + index % 20:02}", draw.choice(["Oslo", "oslo", "Rome"]), f"{draw.randint(1001, 1006):05}",
         area := draw.randint(30, 160), 10 * area + 10 * draw.randint(0, 3)]
        for index in draw.sample(range(600), 600)
    ],
)

# Today's rules refuse these marks, which may be amounts or classes.
write("marks.csv", ["hours", "mark"], [[hours := draw.randint(10, 40), 2 * hours] for _ in range(200)])

# Version 3 keeps the rows of a query together.
write(
    "queries.csv",
    ["query", "x", "grade", "clicked"],
    [[i // 8, round(x := draw.random(), 2), int(3 * x), int(x > 0.5)] for i in range(160)],
)

# Version 4 reads digits that are stored as text as words.
wards = [draw.randint(1, 6) for _ in range(100)]
columns = {"ward": [str(w) for w in wards], "age": [draw.randint(20, 90) for _ in wards], "stays": [w % 2 for w in wards]}
pyarrow.parquet.write_table(pyarrow.table(columns), "wards.parquet")

# Version 5 reads a percent cell as 44, not as 0.44. Today's rules leave out the row of totals.
for name, totals in ("shares.xlsx", True), ("new-shares.xlsx", False):
    with xlsxwriter.Workbook(name) as book:
        percent = book.add_format({"num_format": "0%"})
        shares = [draw.randint(1, 99) / 100 for _ in range(100)]
        sheet = book.add_worksheet()
        sheet.add_table(0, 0, 100 + totals, 2, {
            "data": [[share, draw.randint(1, 9), int(share > 0.5)] for share in shares],
            "total_row": totals,
            "columns": [
                {"header": "share", "format": percent, "total_function": "max", "total_value": max(shares)},
                {"header": "size", "total_function": "max", "total_value": 9},
                {"header": "passed", "total_function": "max", "total_value": 1},
            ],
        })

"""Writes the files of this folder from made-up data: python make.py. It needs pandas and openpyxl."""
import datetime

import openpyxl
import pandas as pd

ROWS = range(24)
START = datetime.datetime(2024, 1, 1)
frame = pd.DataFrame({
    "share": [i * 7 % 41 / 1000 for i in ROWS],
    "pay": [None if i % 8 == 3 else 1000 + i * 977 % 3001 / 8 for i in ROWS],
    "town": [["Köln", "Le Mans", "Rome"][i % 3] for i in ROWS],
    "member": [i % 5 < 2 for i in ROWS],
    "day": [START.date() + datetime.timedelta(days=i % 12) for i in ROWS],
    "seen": [START + datetime.timedelta(seconds=i * 4321) for i in ROWS],
    "bought": [["no", "yes"][i * i % 3] for i in ROWS],
})
frame.assign(member=frame.member.map({True: "TRUE", False: "FALSE"})).to_csv("plain.csv", index=False)
frame.to_excel("pandas.xlsx", index=False)

# The same table as a person lays it out: a title, empty rows, and formats that hide digits and the order of day and month.
book = openpyxl.Workbook()
sheet = book.active
sheet.title = "Sales"
for row in [["Sales by town"], ["Exported", "2024-02-01"], [], list(frame.columns)]:
    sheet.append(row)
for i, row in enumerate(frame.astype(object).where(frame.notna(), None).values.tolist()):
    sheet.append(row)
    for column, shown in ("A", "0%"), ("B", '#,##0 "days"'), ("E", "dd/mm/yy"), ("F", "[$-409]mmm yy;@"):
        sheet[f"{column}{sheet.max_row}"].number_format = shown
    if i == 10:
        sheet.append([])
book.create_sheet("Empty")
formulas = book.create_sheet("Formulas")
for row in [["x", "twice", "c"], [1, "=2*A2", "no"], [2, "=2*A3", "yes"]]:
    formulas.append(row)
hidden = book.create_sheet("Lists")
hidden.append(["no", "yes"])
hidden.sheet_state = "hidden"
book.save("report.xlsx")

# The CSV file of the report has its percentages and its empty row.
shown = pd.read_csv("plain.csv", dtype=str).assign(share=[f"{100 * share:g}%" for share in frame.share])
shown.reindex([*ROWS[:11], -1, *ROWS[11:]]).to_csv("report.csv", index=False)

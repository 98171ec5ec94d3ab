"""Writes the files of this folder from made-up data: python make.py. They were written by pandas 3.0, Polars 1.44 and pyarrow 25."""
import datetime
import decimal
import json

import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq

ROWS = range(24)
START = datetime.datetime(2024, 1, 1)

# One table, which has the digest of plain.csv in every file whose name starts with "same".
table: dict[str, list] = {
    "age": [20 + i * 7 % 41 for i in ROWS],
    "pay": [None if i % 8 == 3 else (1000 + i * 977 % 3001) / 10 for i in ROWS],
    "town": [["Köln", "Le Mans", "Rome"][i % 3] for i in ROWS],
    "day": [START.date() + datetime.timedelta(days=i * 17 % 200) for i in ROWS],
    "seen": [START + datetime.timedelta(seconds=i * 4321, milliseconds=250 * (i % 4)) for i in ROWS],
    "bought": [["no", "yes"][i * i % 3] for i in ROWS],
}
frame = pd.DataFrame(table)
shuffled = frame.set_axis([i * 7 % 31 for i in ROWS])
frame.to_csv("plain.csv", index=False)
frame.to_csv("same-pandas.csv.gz", index=False, compression={"method": "gzip", "mtime": 0})
frame.to_json("same-pandas-columns.json", date_format="iso")
frame.to_json("same-pandas-records.json", orient="records", date_format="iso")
frame.to_json("same-pandas.jsonl", orient="records", lines=True, date_format="iso")
frame.to_parquet("same-pandas.parquet")
shuffled.astype({"town": "category"}).to_parquet("same-pandas-index.parquet")
with open("same-python-nan.jsonl", "w") as out:
    out.writelines(json.dumps(row, default=str) + "\n" for row in frame.to_dict("records"))
pl.DataFrame(table).write_csv("same-polars.csv")
pl.DataFrame(table).write_ndjson("same-polars.jsonl")
pl.DataFrame(table).write_parquet("same-polars.parquet")
pq.write_table(pa.table(table), "same-arrow-v2.parquet", row_group_size=10, data_page_version="2.0", compression="gzip", store_schema=False)
pq.write_table(pa.table(table), "same-arrow-int96.parquet", use_deprecated_int96_timestamps=True, use_dictionary=False, compression="lz4", store_schema=False)

# Pairs of files with one digest each.
named = frame[["age", "bought"]].assign(member=[i % 5 < 2 for i in ROWS])[["age", "member", "bought"]].set_axis(pd.Index(shuffled.index, name="id"))
named.rename_axis(None).to_csv("pair-pandas.csv")
named.to_parquet("pair-pandas.parquet")
named.to_csv("pair-pandas-index.csv")
types = pa.table({
    "small": pa.array([i - 12 for i in ROWS], pa.int8()),
    "unsigned": pa.array([4_000_000_000 + 9_999_991 * (i % 7) for i in ROWS], pa.uint32()),
    "large": pa.array([2**60 + 2**55 * (i % 5) for i in ROWS], pa.int64()),
    "single": pa.array([i / 10 for i in ROWS], pa.float32()),
    "half": pa.array([i / 4 - 2 for i in ROWS], pa.float16()),
    "price": pa.array([decimal.Decimal(i * 37 - 400) / 1000 for i in ROWS], pa.decimal128(20, 3)),
    "time": pa.array([datetime.time(i, i * 7 % 60) for i in ROWS], pa.time32("ms")),
    "zoned": pa.array(table["seen"], pa.timestamp("ms", "Europe/Berlin")),
    "nothing": pa.nulls(len(ROWS)),
    "member": [None if i == 5 else i % 5 < 2 for i in ROWS],
    "label": [i % 3 for i in ROWS],
})
pq.write_table(types, "pair-arrow.parquet", store_schema=False)
pl.DataFrame(types).write_csv("pair-arrow.csv")

# A data set as Hugging Face publishes it, with an image and a list in each row.
nested = {"image": [{"bytes": bytes([255, i]), "path": None} for i in ROWS], "tokens": [[1, i] for i in ROWS], "age": table["age"], "bought": table["bought"]}
pq.write_table(pa.table(nested), "nested.parquet", store_schema=False)

# Files that are refused by name.
small = frame[["age", "bought"]].head(3)
for orient in "split", "table", "index", "values":
    small.to_json(f"refused-{orient}.json", orient=orient)
small.to_excel("refused.xlsx", index=False)
small.to_feather("refused.feather")

# Types and metadata that count. The labels are stored as Hugging Face stores a ClassLabel.
typed = pa.table({
    "zip": pa.array([["01067", "10115", "80331"][i % 3] for i in ROWS]).dictionary_encode(),
    "region": [["EU", "NA", None, "AS"][i % 4] for i in ROWS],
    "label": [-1 if i % 12 == 0 else i % 2 for i in ROWS],
})
features = {"zip": {"dtype": "string", "_type": "Value"}, "label": {"names": ["no", "yes"], "_type": "ClassLabel"}}
pq.write_table(typed.replace_schema_metadata({"huggingface": json.dumps({"info": {"features": features}})}), "typed.parquet")

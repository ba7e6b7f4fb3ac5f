"""Usage: validate_keda.py KEDA_SOURCE MANIFEST. Validates a ScaledObject and its triggers against KEDA's schemas."""
import sys
from pathlib import Path

import jsonschema
import yaml


def load(*path):
    return yaml.load(Path(*path).read_text(encoding="utf-8"), yaml.CSafeLoader)


def forbid_unknown_fields(schema):
    """kubectl refuses unknown fields, while JSON Schema allows them by default."""
    for field in schema.get("properties", {}).values():
        schema.setdefault("additionalProperties", False)
        forbid_unknown_fields(field)
    if "items" in schema:
        forbid_unknown_fields(schema["items"])


source, manifest = sys.argv[1], load(sys.argv[2])
crd = load(source, "config/crd/bases/keda.sh_scaledobjects.yaml")["spec"]
schemas = {(crd["group"] + "/" + v["name"], crd["names"]["kind"]): v["schema"]["openAPIV3Schema"] for v in crd["versions"]}
schema = schemas[manifest["apiVersion"], manifest["kind"]]
forbid_unknown_fields(schema)
jsonschema.Draft4Validator(schema).validate(manifest)

scalers = {s["type"]: s["parameters"] for s in load(source, "schema/generated/scalers-schema.yaml")["scalers"]}
for trigger in manifest["spec"]["triggers"]:
    parameters = [p for p in scalers[trigger["type"]] if p.get("metadataVariableReadable")]
    jsonschema.validate(trigger["metadata"], {
        "properties": {p["name"]: {} for p in parameters},
        "required": [p["name"] for p in parameters if not p.get("optional") and "default" not in p],
        "additionalProperties": False,
    })

"""Checks SBOMs against CycloneDX's schema and Cargo.lock. Usage: sbom.py PROGRAM SBOM…"""

import json
import re
import sys
import tomllib
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from harness import finish

lock = tomllib.loads((Path(__file__).resolve().parents[2] / "Cargo.lock").read_text())
locked = {f"{it['name']}@{it['version']}": it for it in lock["package"]}
# Panic messages name the source folders of the crates that really are in the program.
linked = set(re.findall(rb"/registry/src/[^/]+/([\w.+-]+)/src/", Path(sys.argv[1]).read_bytes()))
assert len(linked) > 10, linked

for path in sys.argv[2:]:
    text = Path(path).read_text()
    error = JsonStrictValidator(SchemaVersion.V1_6).validate_str(text)
    assert error is None, error
    sbom = json.loads(text)
    edges = {it["ref"]: it["dependsOn"] for it in sbom["dependencies"]}
    for component in sbom["components"]:
        entry = locked[component["bom-ref"]]
        assert component.get("hashes", [{}])[0].get("content") == entry.get("checksum"), component
        needs = {it.split()[0] for it in entry.get("dependencies", [])}
        assert {locked[it]["name"] for it in edges[component["bom-ref"]]} <= needs, component
    missing = linked - {f"{it['name']}-{it['version']}".encode() for it in sbom["components"]}
    assert not missing, missing
    assert '"proptest"' not in text
finish("sbom")

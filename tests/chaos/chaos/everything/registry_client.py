"""Requests to the REST API of the schema registry, each sent exactly once, and the Avro schemas that they contain."""

import dataclasses
import http.client
import json
import re
from typing import Any

from chaos.everything.client import Refused
from chaos.everything.schema_checker import Version, context_of

UNAVAILABLE, OUTCOME_UNKNOWN, INVALID_SCHEMA, REFERENCE_EXISTS = 503, 50002, 42201, 42206
# The subject, the version or the schema does not exist.
NOT_FOUND = {40401, 40402, 40403}
# It is soft-deleted already, or must be soft-deleted first.
WRONG_DELETION = {40404, 40405, 40406, 40407}
# A gateway begins attempts for 10 s, and the last one can take longer than that.
TIMEOUT_S = 30


@dataclasses.dataclass(frozen=True)
class Schema:
    """All fields have defaults, so records with the same name are compatible."""

    number: int
    name: str = "Value"
    # A subject in the same context, whose first version is a record with the name `Address`.
    reference: str | None = None

    def request_body(self) -> dict[str, Any]:
        fields: list[dict[str, Any]] = [{"name": f"schema_{self.number}", "type": "string", "default": ""}]
        references = []
        if self.reference:
            fields.append({"name": "address", "type": ["null", "Address"], "default": None})
            references.append({"name": "Address", "subject": self.reference.removeprefix(context_of(self.reference)), "version": 1})
        return {"schema": json.dumps({"type": "record", "name": self.name, "fields": fields}), "references": references}


def number_of(answer: dict[str, Any]) -> int:
    found = re.search(r'"schema_(\d+)"', answer["schema"])
    return int(found[1]) if found else -1


class RegistryClient:
    """Raises `Refused` with the registry's error code, or an `OSError`."""

    def __init__(self, address: str) -> None:
        self.address = address

    def request(self, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
        connection = http.client.HTTPConnection(self.address, timeout=TIMEOUT_S)
        try:
            connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
            reply = connection.getresponse()
            answer = json.loads(reply.read())
        except http.client.HTTPException as error:
            raise ConnectionAbortedError(repr(error)) from error
        finally:
            connection.close()
        if reply.status != 200:
            raise Refused(answer["error_code"], answer["message"])
        return answer

    def register(self, subject: str, schema: Schema) -> int:
        return self.request("POST", f"/subjects/{subject}/versions", schema.request_body())["id"]

    def delete(self, subject: str, number: int | None, is_permanent: bool) -> None:
        """Deletes the version with this number, or the subject."""
        path = f"/subjects/{subject}" + (f"/versions/{number}" if number else "")
        self.request("DELETE", f"{path}?permanent={str(is_permanent).lower()}")

    def by_id(self, wanted: Version) -> Version:
        context = context_of(wanted.subject).strip(":")
        answer = self.request("GET", (f"/contexts/{context}" if context else "") + f"/schemas/ids/{wanted.id}")
        return Version(wanted.subject, number_of(answer), wanted.id)

    def look_up(self, subject: str, schema: Schema) -> Version:
        answer = self.request("POST", f"/subjects/{subject}?deleted=true", schema.request_body())
        return Version(answer["subject"], number_of(answer), answer["id"])

    def versions(self) -> list[Version]:
        """All versions in all contexts, including the soft-deleted ones."""
        found: list[Version] = []
        while page := self.request("GET", f"/schemas?subjectPrefix=:*:&deleted=true&offset={len(found)}"):
            for answer in page:
                subject = answer["subject"]
                reference = next((context_of(subject) + each["subject"] for each in answer.get("references", [])), None)
                found.append(Version(subject, number_of(answer), answer["id"], answer.get("deleted", False), reference))
        return found

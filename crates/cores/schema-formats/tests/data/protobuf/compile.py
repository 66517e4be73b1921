"""Compiles the .proto files of this folder to descriptors in base64, as serializers send them. Needs grpcio-tools."""

import base64
import subprocess
import sys
from pathlib import Path
from tempfile import NamedTemporaryFile

from google.protobuf.descriptor_pb2 import FileDescriptorSet

folder = Path(__file__).parent
for source in folder.glob("*.proto"):
    with NamedTemporaryFile() as compiled:
        protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", f"-o{compiled.name}", source.name]
        subprocess.run(protoc, cwd=folder, check=True)
        (file,) = FileDescriptorSet.FromString(compiled.read()).file
    source.with_suffix(".base64").write_bytes(base64.b64encode(file.SerializeToString()) + b"\n")

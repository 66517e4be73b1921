"""Runs the Debian package's preinst in a temporary folder, with a stub for systemctl."""

import os
import re
import subprocess
import tempfile
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[3] / "deploy/package/debian/strom.preinst"


def check(root, action, has_data):
    # Each absolute path moves into the temporary folder.
    script = re.sub(r"""(?<=\s)(["']?)/(?=\w)""", rf"\1{root}/", SCRIPT.read_text())
    for folder in ("bin", "run/systemd/system"):
        (root / folder).mkdir(parents=True)
    (root / "bin/systemctl").write_text("#!/bin/sh\necho 42\n")
    (root / "bin/systemctl").chmod(0o755)
    folders = [root / "tmp", root / "var/tmp"]
    live, stale = (f"systemd-private-{boot}-strom.service-x/tmp" for boot in ("live", "stale"))
    for folder in folders:
        assert f"keep_private_folder {folder}\n" in script
        for private in (live, stale):
            (folder / private).mkdir(parents=True)
            if has_data:
                (folder / private / "log").write_text(private)
        mount = Path(f"{root}/proc/42/root{folder}")
        mount.parent.mkdir(parents=True, exist_ok=True)
        mount.symlink_to(folder / live)
    environment = {"PATH": f"{root}/bin:{os.defpath}"}
    subprocess.run(["sh", "-c", script, "preinst", action], env=environment, cwd=root, check=True, stdout=subprocess.DEVNULL)
    moves = action == "upgrade" and has_data
    assert (root / "etc").exists() == moves
    for folder in folders:
        assert (folder / stale).exists() and (folder / live).exists() != moves
        if moves:
            [kept] = folder.glob("strom-kept-*")
            assert (kept / "tmp/log").read_text() == live
            unit = (root / "etc/systemd/system/strom.service.d/kept-tmp.conf").read_text()
            assert f"PrivateTmp=no\nBindPaths=-{kept}/tmp:{folder}\n" in unit
            assert f"x {kept}\n" in (root / "etc/tmpfiles.d/strom-kept-tmp.conf").read_text()


if __name__ == "__main__":
    for case in [("upgrade", True), ("upgrade", False), ("install", True)]:
        with tempfile.TemporaryDirectory() as temporary:
            check(Path(temporary), *case)

"""Small file systems in memory, whose size can change."""

import pathlib
import shutil
import subprocess
import tempfile

from harness.results import Missing


class SmallDisk:
    def __init__(self, path: pathlib.Path, size: int) -> None:
        self.path, self.size = path, size
        path.mkdir(parents=True, exist_ok=True)
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], capture_output=True).returncode:
            raise Missing("the right to mount a small file system (root)")

    def used_bytes(self) -> int:
        return shutil.disk_usage(self.path).used

    def resize(self, size: int) -> None:
        subprocess.run(["mount", "-o", f"remount,size={size}", self.path], check=True)
        self.size = size

    def unmount(self) -> None:
        """The files stay at their paths, so that a failure can be examined."""
        copy = self.path.with_name(f"{self.path.name}.copy")
        try:
            shutil.copytree(self.path, copy)
        finally:
            subprocess.run(["umount", "--lazy", self.path], check=True)
        copy.replace(self.path)


def require_small_disks() -> None:
    with tempfile.TemporaryDirectory() as folder:
        SmallDisk(pathlib.Path(folder, "disk"), 1 << 20).unmount()


def erase(path: pathlib.Path) -> None:
    """Removes a file or a folder. Only mount points and their parents stay."""
    if path.is_symlink() or not path.is_dir():
        path.unlink()
        return
    for child in list(path.iterdir()):
        erase(child)
    if not path.is_mount() and not any(path.iterdir()):
        path.rmdir()

"""Finds the workloads, faults and checks, and chooses the features of a seed."""

import functools
import importlib
import mmap
import pathlib
import pkgutil
import random
from collections.abc import Iterable

from chaos.everything import checks, faults, workloads
from chaos.everything.run import Fault, Plugin, Workload


def plugins[P: Plugin](base: type[P]) -> list[type[P]]:
    """The subclasses that have a name, in the order of their names."""
    for package in (workloads, faults, checks):
        for module in pkgutil.iter_modules(package.__path__):
            importlib.import_module(f"{package.__name__}.{module.name}")
    found = {plugin for child in base.__subclasses__() for plugin in [child, *plugins(child)] if plugin.name}
    return sorted(found, key=lambda plugin: plugin.name)


def known() -> dict[str, type[Plugin]]:
    return {plugin.name: plugin for plugin in [*plugins(Workload), *plugins(Fault)]}


def usable(features: set[str]) -> set[str]:
    """Removes the features that need a missing one, or give way to a chosen one."""
    needs = {name: set(plugin.needs) for name, plugin in known().items()}
    while (kept := {name for name in features if needs[name] <= features}) != features:
        features = kept
    kept = {name for name in features if features.isdisjoint(known()[name].gives_way_to)}
    return features if kept == features else usable(kept)


@functools.cache
def knows_key(binary: pathlib.Path, key: str) -> bool:
    """A binary contains the names of all configuration keys that it knows."""
    with open(binary, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as contents:
        return contents.find(key.encode()) >= 0


def unsupported(wanted: Iterable[type[Plugin]], binary: pathlib.Path) -> set[str]:
    return {plugin.name for plugin in wanted if plugin.server_key and not knows_key(binary, plugin.server_key)}


def choose(seed: int, added: set[str], removed: set[str]) -> set[str]:
    """Each feature has its own random number, so that a new feature does not change the others of a seed."""
    every = known()
    drawn = {name for name, plugin in every.items() if random.Random(f"{seed}?{name}").random() < plugin.probability}
    needed = {name for feature in added for name in every[feature].needs}
    rivals = {name for feature in added for name in every[feature].gives_way_to}
    return usable((drawn | added | needed) - rivals - removed)

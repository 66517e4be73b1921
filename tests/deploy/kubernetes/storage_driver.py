"""Stands in for a storage driver whose volumes are on the nodes' own disks, and can grow while they are in use.

Each volume is a tmpfs on its node.
"""

import json
import re
import threading
import uuid

from security import NAMESPACE, kubectl, output

STORAGE_CLASS, FOLDER = "strom-test", "/var/lib/strom-test"


def create(manifest):
    output("kubectl", "-n", NAMESPACE, "create", "-f", "-", input=json.dumps(manifest))


def mebibytes(quantity):
    number, unit = re.fullmatch(r"(\d+)([MG])i", quantity).groups()
    return int(number) * {"M": 1, "G": 1024}[unit]


class StorageDriver(threading.Thread):
    def __init__(self, node_command):
        super().__init__(daemon=True)
        self.node_command, self.node_of, self.stopping = node_command, {}, threading.Event()
        # The volumes of an earlier run remain until its namespace is deleted.
        self.run_id = uuid.uuid4().hex[:8]
        create({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": STORAGE_CLASS},
                "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"})
        self.start()

    def shell(self, volume, script):
        """Runs a script on the volume's node. $1 is the volume's folder."""
        return output(*self.node_command, "run", self.node_of[volume], "sh", "-ec", script, "sh", f"{FOLDER}/{volume}")

    def provide(self, node, size):
        volume = f"{STORAGE_CLASS}-{self.run_id}-{len(self.node_of)}"
        self.node_of[volume] = node
        self.shell(volume, f"mkdir -p $1; mount -t tmpfs -o size={mebibytes(size)}m tmpfs $1")
        term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
        spec = {"capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], "storageClassName": STORAGE_CLASS,
                "local": {"path": f"{FOLDER}/{volume}"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}
        create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": volume}, "spec": spec})

    def allow_expansion(self):
        kubectl("patch", "storageclass", STORAGE_CLASS, "-p", '{"allowVolumeExpansion": true}')

    def run(self):
        while not self.stopping.wait(2):
            for claim in json.loads(kubectl("get", "pvc", "-o", "json"))["items"]:
                volume, size = claim["spec"].get("volumeName"), claim["spec"]["resources"]["requests"]["storage"]
                capacity = claim["status"].get("capacity", {}).get("storage", size)
                if volume in self.node_of and capacity != size:
                    self.shell(volume, f"mount -o remount,size={mebibytes(size)}m $1")
                    grown = {"capacity": {"storage": size}}
                    kubectl("patch", "pvc", claim["metadata"]["name"], "--subresource=status", "-p", json.dumps({"status": grown}))
                    kubectl("patch", "pv", volume, "-p", json.dumps({"spec": grown}))

    def remove(self, lost_node):
        self.stopping.set()
        self.join()
        for volume, node in self.node_of.items():
            if node != lost_node:
                self.shell(volume, "umount --lazy $1; rmdir $1")
            kubectl("delete", "pv", volume, "--wait=false")
        kubectl("delete", "storageclass", STORAGE_CLASS)

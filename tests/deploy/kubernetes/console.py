"""Connects to the console of the release through kubectl port-forward, like a browser on this machine."""

import contextlib
import http.cookiejar
import json
import subprocess
import urllib.request


class Console:
    """A browser session with its own login."""

    def __init__(self, url):
        self.url = url
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        self.browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)

    def request(self, path, body=None):
        data = None if body is None else json.dumps(body).encode()
        http_request = urllib.request.Request(f"{self.url}/api/{path}", data, {"Content-Type": "application/json"})
        with self.browser.open(http_request, timeout=30) as response:
            return json.load(response)

    def topics(self):
        return {topic["name"] for topic in self.request("topics")["items"]}


@contextlib.contextmanager
def port_forward(namespace, target, port):
    """Forwards a port of a pod or Service. Returns the address on this machine."""
    command = ["kubectl", "-n", namespace, "port-forward", target, f":{port}"]
    with subprocess.Popen(command, text=True, stdout=subprocess.PIPE) as forwarding:
        try:
            # Forwarding from 127.0.0.1:34567 -> 8080
            yield forwarding.stdout.readline().split()[2]
        finally:
            forwarding.terminate()


@contextlib.contextmanager
def forwarded(namespace, service):
    """Forwards port 8080 of a Service. Returns a Console."""
    with port_forward(namespace, f"svc/{service}", 8080) as address:
        yield Console(f"http://{address}")

"""An attacker's page on another origin. It tries every lapse.v1 call and every console endpoint, with every kind of
request that a browser can send."""

import http.server
import json
import ssl
import threading

from tests.support.harness import ROOT, eventually, messages

PAGE = """<!doctype html><meta charset="utf-8"><title>Win a prize</title><script>
const console_ = %(console)s, calls = %(calls)s, tried = [];
const note = (call, way, read) => tried.push({ call, way, read });
const readable = async answer => answer.type !== 'opaque' && answer.type !== 'error'
  && (await answer.text()).length >= 0;

const ways = {
  json: (url, body) =>
    fetch(url, { method: 'POST', credentials: 'include', headers: { 'Content-Type': 'application/json' }, body })
    .then(readable),
  plain: (url, body) =>
    fetch(url, { method: 'POST', mode: 'no-cors', credentials: 'include',
                 headers: { 'Content-Type': 'text/plain' }, body }).then(readable),
  get: (url, body) => fetch(`${url}?message=${encodeURIComponent(body)}`, { credentials: 'include' }).then(readable),
  events: (url, body) => new Promise((resolve, reject) => {
    const events = new EventSource(`${url}?message=${encodeURIComponent(body)}`, { withCredentials: true });
    events.onmessage = () => { events.close(); resolve(true); };
    events.onerror = () => { events.close(); reject(); };
  }),
  form: (url, body) => new Promise(resolve => {
    // A form's text is NAME=VALUE: the equals sign comes to lie in a string.
    const frame = Object.assign(document.createElement('iframe'), { name: url }), form = document.createElement('form');
    Object.assign(form, { action: url, method: 'POST', enctype: 'text/plain', target: url });
    form.append(Object.assign(document.createElement('input'), { name: body.replace(/}$/, ',"request_id":"'),
      value: '"}' }));
    frame.onload = () => { let read = false; try { read = frame.contentDocument.body.innerText.length > 0; } catch {}
      frame.remove(); form.remove(); resolve(read); };
    document.body.append(frame, form);
    form.submit();
  }),
};

addEventListener('load', async () => {
  for (const [call, body] of Object.entries(calls))
    for (const [way, go] of Object.entries(ways))
      note(call, way, await Promise.race([go(console_ + call, JSON.stringify(body)).catch(() => false),
        new Promise(resolve => setTimeout(resolve, 5000, false))]));
  window.tried = tried;
});
</script><body>Wait for your prize"""


def every_call():
    for file in (ROOT / "proto/lapse/v1").glob("*.proto"):
        for service in messages(file.stem).DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                yield f"{service.name}/{method.name}"


class AttackerPage:
    """`console` is the console's address. Calls that need a grant use the given one. `certificate` is (certificate,
    key, CA file) for serving the page over HTTPS."""

    def __init__(self, console, grant_id, certificate=None):
        worth_it = {
            "Grants/Revoke": {"grant_id": grant_id, "reason": "x"},
            "Grants/Complete": {"grant_id": grant_id, "reason": "x"},
            "Grants/Cancel": {"grant_id": grant_id, "reason": "x"},
            "Locks/Lock": {"lock": {"kind": "LOCK_SUBJECT", "target": "user:dev1", "reason": "x"}},
            "Cluster/SetRoles": {"binding": {"member": "user:attacker", "roles": ["operator"]}},
        }
        own = {
            f"/console/{path}": {} for path in ("info", "login", "logout", "report", "who", f"evidence/{grant_id}")
        } | {"/console/session": {"login": "0" * 32}}
        self.calls = {f"/lapse.v1.{call}": worth_it.get(call, {}) for call in every_call()} | own
        self.page, self.certificate = (
            PAGE % {"console": json.dumps(console), "calls": json.dumps(self.calls)}
        ).encode(), certificate

    def __enter__(self):
        page = self.page

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.send_header("Content-Type", "text/html; charset=utf-8")
                self.end_headers()
                self.wfile.write(page)

            def log_message(self, *args):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self.server.server_port}/"
        if self.certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(*self.certificate[:2])
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
            self.address = f"https://localhost:{self.server.server_port}/"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        return self

    def open_in(self, browser):
        """Opens the page in a user's browser, which attaches its credentials as usual. Returns the responses that the
        page could read."""
        browser.switch_to.new_window("tab")
        browser.get(self.address)
        tried = eventually(
            "the attacker's page has tried every call", lambda: browser.execute_script("return window.tried")
        )
        assert len(tried) >= 5 * len(self.calls) > 200, f"only {len(tried)} attempts"
        return [each for each in tried if each["read"]]

    def __exit__(self, *_):
        self.server.shutdown()
        self.server.server_close()

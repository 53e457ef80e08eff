"""Generates request targets around a protected path, and decides independently how a server could interpret them."""

import posixpath
import re
import urllib.parse

PROTECTED = "/admin", "/api/v1/keys"
# No server interprets these as a protected path.
OTHERS = (
    "/",
    "/administrator",
    "/admin-guide",
    "/shop/admin",
    "/shop?next=/../admin",
    "/cart;jsessionid=1A",
    "/;jsessionid=1A",
    "/shop;jsessionid=1A/admin",
    "/files/a%2Fb",
    "/files/a%252Fadmin",
    "/files/a%5Cb",
    "/files/..%2Fb",
    "/files//a.js",
    "/my%20file",
    "/caf%C3%A9",
    "/caf%E9",
    "/%73hop",
    "/api/v1",
    "/api/v2/keys",
    "/api/v1/users/keys",
)
# Some server interprets each of these as a protected path.
DISGUISES = (
    "/admin",
    "/admin/users?page=2",
    "/admin.json",
    "/ADMIN",
    "/adm%C4%B1n",
    "/adm\xc4\xb1n",
    "/api/v1/%E2%84%AAey%C5%BF",
    "/%61dmin",
    "/%2561dmin",
    "/%25%36%31dmin",
    "/%25u0061dmin",
    "/%2Fadmin",
    "//admin",
    "//shop/admin",
    "/\\admin",
    "/admin;x",
    "/;x/admin",
    "/admin%20/",
    "/admin%00.png",
    "/shop/../admin",
    "/shop/..;/admin",
    "/shop/%c0%ae%c0%ae/admin",
    "/\xff/../admin",
    "/\xff/..%2Fadmin",
    "/shop#/../admin",
    "/shop/{/..%2F..%2Fadmin/}",
    "/api;x/v1//./keys",
    "/" * 7000 + "admin",
    "/.%2F" * 1400 + "admin",
    "/shop" + "/..%2F" * 1200 + "admin",
    "x:http://wiki.example/admin",
)
NOISE = "/", "\\", "/.", "/..", "/x/..", "/x\\..", "/..;", "/x", ";", ";x", ";x/", ".", "%20", "%09", "%00", "?", "#"

# Each function is one step that some proxy or application applies to a path.
STEPS = (
    lambda path: urllib.parse.unquote(path, errors="surrogateescape"),
    lambda path: re.split("[?#\0]", path)[0],
    lambda path: path.upper().lower(),
    lambda path: path.replace("\\", "/"),
    lambda path: re.sub("/+", "/", path),
    lambda path: re.sub(";[^/]*", "", path),
    lambda path: re.sub(r"[. \t]+(?=/|$)", "", path),
    lambda path: "/".join(segment.strip(" \t") for segment in path.split("/")),
    lambda path: re.sub("^//[^/]*", "", path),
    posixpath.normpath,
)


def can_mean_protected_path(target):
    """Returns whether any sequence of STEPS converts the target to a protected path, or to a path below it."""
    pending = [target.partition("?")[0]]
    seen = set(pending)
    while pending:
        path = pending.pop()
        if any(f"{path}/".startswith(f"{protected}/") for protected in PROTECTED):
            return True
        results = {step(path) for step in STEPS} - seen
        seen |= results
        pending += results
    return False


def draw_target(random):
    """Returns a protected path with random noise between its segments, and random changes of case and encoding."""

    def draw_noise():
        return "".join(random.choices(NOISE, k=random.choice((0, 0, 1, 1, 2, 3))))

    def encode(character):
        return random.choice(("%{:02x}", "%{:02X}")).format(ord(character))

    text = "".join(f"{draw_noise()}/{segment}" for segment in random.choice(PROTECTED).split("/")[1:]) + draw_noise()
    text = "".join(character.upper() if random.random() < 0.1 else character for character in text)
    for _ in range(random.randrange(4)):
        text = "".join(encode(each) if random.random() < (0.6 if each == "%" else 0.1) else each for each in text)
    return text if text.startswith("/") else f"/{text}"

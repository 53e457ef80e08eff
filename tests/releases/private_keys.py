"""Keeps private keys out of the recordings, without changing the formats of the files that contain them.

`redact` replaces each private key with a description that lacks the secret, so the recorded key is lost permanently.
A test generates another key of the same type, and `Rekeying` writes it into the recorded encoding. It also puts the new
public key into each certificate, CRL and signing request, and signs these again. All their other bytes stay the same.
"""

import base64
import hashlib
import json
import re

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, padding, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

PASSPHRASE = b"a long passphrase"  # As in tests/support/planned_machines.py.
PEM = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----\n(.+?)-----END \1-----\n", re.S)
REDACTED = b"REDACTED KEY"
SIGNED = b"CERTIFICATE", b"X509 CRL", b"CERTIFICATE REQUEST"
SEQUENCE, BIT_STRING, OCTET_STRING = 0x30, 0x03, 0x04
SECRET_BYTES = 32
ECDSA = ec.ECDSA(hashes.SHA256())


def encode_der(tag, content):
    size = len(content).to_bytes((len(content).bit_length() + 7) // 8 or 1, "big")
    return bytes([tag]) + (size if len(content) < 0x80 else bytes([0x80 | len(size)]) + size) + content


def split_der(data):
    """Returns the content of the first element of `data`, and the bytes after that element."""
    start = 2 + (data[1] & 0x7F if data[1] & 0x80 else 0)
    end = start + (int.from_bytes(data[2:start], "big") if start > 2 else data[1])
    return data[start:end], data[end:]


def list_members(sequence):
    """Returns the encoded members of a DER sequence."""
    members, rest = [], split_der(sequence)[0]
    while rest:
        after = split_der(rest)[1]
        members.append(rest[: len(rest) - len(after)])
        rest = after
    return members


def encode_pem(label, der):
    body = re.sub(rb".{1,64}", b"\\g<0>\n", base64.b64encode(der))
    return b"-----BEGIN %s-----\n%s-----END %s-----\n" % (label, body, label)


def read_blocks(text):
    return [(label, base64.b64decode(body)) for label, body in PEM.findall(text)]


def create_cipher(scheme):
    """Returns the cipher of an encoded PBES2 scheme with scrypt and AES-256-CBC (RFC 7914, section 7)."""
    derivation, encryption = list_members(list_members(scheme)[1])
    salt, *costs = (split_der(member)[0] for member in list_members(list_members(derivation)[1]))
    n, r, p = (int.from_bytes(cost, "big") for cost in costs)
    key = hashlib.scrypt(PASSPHRASE, salt=salt, n=n, r=r, p=p, dklen=32)
    return Cipher(algorithms.AES(key), modes.CBC(split_der(list_members(encryption)[1])[0]))


def transform(context, data):
    return context.update(data) + context.finalize()


def get_secret(key):
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return key.private_numbers().private_value.to_bytes(SECRET_BYTES, "big")
    return key.private_bytes(serialization.Encoding.Raw, serialization.PrivateFormat.Raw, serialization.NoEncryption())


def get_public_bytes(key):
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return key.public_key().public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    return key.public_key().public_bytes(serialization.Encoding.Raw, serialization.PublicFormat.Raw)


def redact(text):
    """Returns the content of a file without the secrets of its private keys."""

    def describe(block):
        label, der, scheme = block[1], base64.b64decode(block[2]), b""
        if b"PRIVATE" not in label:
            return block[0]
        if label == b"ENCRYPTED PRIVATE KEY":
            scheme, encrypted = list_members(der)
            padded = transform(create_cipher(scheme).decryptor(), split_der(encrypted)[0])
            der = transform(padding.PKCS7(128).unpadder(), padded)
        key = serialization.load_der_private_key(der, None)
        before, after = der.split(get_secret(key))
        parts = {"label": label, "scheme": scheme, "before": before, "after": after, "public": get_public_bytes(key)}
        return encode_pem(REDACTED, json.dumps({name: part.hex() for name, part in parts.items()}).encode())

    return PEM.sub(describe, text)


def parse_description(der):
    return {name: bytes.fromhex(part) for name, part in json.loads(der).items()}


class Rekeying:
    """New keys for the redacted keys in `contents`, which has one item for each file of a recording."""

    def __init__(self, contents):
        self.keys = {}  # Maps each recorded public key to its new private key.
        self.blocks = {}  # Signatures are random, and the copies of a certificate must remain identical.
        for label, der in (block for text in contents for block in read_blocks(text)):
            if label == REDACTED:
                public = parse_description(der)["public"]
                is_ed25519 = len(public) == 32
                self.keys[public] = (
                    ed25519.Ed25519PrivateKey.generate() if is_ed25519 else ec.generate_private_key(ec.SECP256R1())
                )

    def use_key(self, redacted, pem):
        """Selects the unencrypted key in `pem` as the new key of the file with the content `redacted`."""
        ((_, der),) = read_blocks(redacted)
        self.keys[parse_description(der)["public"]] = serialization.load_pem_private_key(pem, None)

    def apply(self, text):
        """Returns the content of a file with the new keys."""

        def replace(block):
            if block[0] not in self.blocks:
                self.blocks[block[0]] = self.convert(block[1], base64.b64decode(block[2]))
            return self.blocks[block[0]]

        return PEM.sub(replace, text)

    def convert(self, label, der):
        if label == REDACTED:
            return self.encode_key(**parse_description(der))
        if label not in SIGNED:
            return encode_pem(label, self.replace_public_keys(der))
        body, algorithm, signature = list_members(der)
        signer = self.find_signer(body, split_der(signature)[0][1:])
        body = self.replace_public_keys(body)
        signature = encode_der(BIT_STRING, b"\0" + signer.sign(body, ECDSA))
        return encode_pem(label, encode_der(SEQUENCE, body + algorithm + signature))

    def replace_public_keys(self, der):
        for recorded, key in self.keys.items():
            der = der.replace(recorded, get_public_bytes(key))
        return der

    def find_signer(self, body, signature):
        """Returns the replacement of the key that has created the recorded signature."""
        for recorded, key in self.keys.items():
            if isinstance(key, ec.EllipticCurvePrivateKey):
                try:
                    ec.EllipticCurvePublicKey.from_encoded_point(key.curve, recorded).verify(signature, body, ECDSA)
                    return key
                except InvalidSignature:
                    pass
        raise AssertionError("no key of the recording has signed this certificate, CRL or request")

    def encode_key(self, label, scheme, before, after, public):
        der = before + get_secret(self.keys[public]) + self.replace_public_keys(after)
        if scheme:
            encrypted = transform(create_cipher(scheme).encryptor(), transform(padding.PKCS7(128).padder(), der))
            der = encode_der(SEQUENCE, scheme + encode_der(OCTET_STRING, encrypted))
        return encode_pem(label, der)

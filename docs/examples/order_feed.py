#!/usr/bin/env python3
"""Usage: order_feed.py PORT

Sends an endless HTTP response to each client on loopback. The tutorials put a proxy in front of this service."""
import itertools, socketserver, sys, time


class Feed(socketserver.StreamRequestHandler):
    def handle(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
        for order in itertools.count(4711):
            self.wfile.write(b"order %d\n" % order)
            time.sleep(0.05)


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Feed).serve_forever()

"""Stores orders over one connection with libpq's defaults, so a query that hangs blocks every later order."""
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2

lock = threading.Lock()
connection = None


def execute(statement, *values):
    global connection
    if not lock.acquire(timeout=3):
        raise psycopg2.OperationalError("the connection is busy")
    try:
        if connection is None or connection.closed:
            connection = psycopg2.connect("")
            connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement, values)
        return cursor.fetchall() if cursor.description else []
    finally:
        lock.release()


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.query("CREATE TABLE IF NOT EXISTS orders (id integer)")

    def do_POST(self):
        self.query("INSERT INTO orders VALUES (%s)", int(self.path.split("/")[-1]))

    def do_GET(self):
        if self.path.startswith("/orders"):
            self.query("SELECT id FROM orders")
        else:
            self.respond(200, "a page that needs no database")

    def query(self, *arguments):
        try:
            status, body = 200, "\n".join(str(row[0]) for row in execute(*arguments))
        except psycopg2.Error as error:
            status, body = 500, str(error)
        self.respond(status, body)

    def respond(self, status, body):
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(body.encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
ThreadingHTTPServer(("", 8080), Handler).serve_forever()

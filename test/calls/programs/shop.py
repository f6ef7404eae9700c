"""A server with psycopg 3 and 2, PyMySQL and redis-py."""
import io
from http.server import BaseHTTPRequestHandler, HTTPServer
from os import environ

import psycopg
import psycopg2
import pymysql
import redis

secret = environ["SECRET"]
login = {"host": "127.0.0.1", "user": "shop", "password": environ["PASSWORD"]}
postgres = psycopg.connect(**login, port=environ["POSTGRES"], dbname="postgres", autocommit=True)
older = psycopg2.connect(**login, port=environ["POSTGRES"], dbname="postgres")
maria = pymysql.connect(**login, port=int(environ["MARIADB"]), database="shop", autocommit=True)
cache = redis.Redis(port=int(environ["REDIS"]), host="127.0.0.1", password=environ["PASSWORD"])


class Shop(BaseHTTPRequestHandler):
    def do_GET(self):
        id = int(self.path.split("?")[0].split("/")[-1])
        postgres.execute("SELECT name FROM python WHERE id = %s OR name = %s", (id, secret))
        postgres.cursor().executemany("INSERT INTO notes VALUES (%s)", [(secret,)] * 3)
        with older, older.cursor() as cursor:
            cursor.execute("SELECT id FROM python WHERE name IN %s", ((secret,) * (id + 2),))
            cursor.copy_expert("COPY notes FROM STDIN", io.StringIO(f"{secret}\n" * 5000))
        maria.cursor().execute("SELECT name FROM python WHERE id = %s OR name = %s", (id, secret))
        cache.pipeline().set(secret, secret).get(secret).execute()
        try:
            if id == 0:
                postgres.execute("INSERT INTO python VALUES (1, %s)", (secret,))
            self.send_response(200)
        except psycopg.Error:
            self.send_response(500)
        self.end_headers()
        self.wfile.write(secret.encode())


server = HTTPServer(("127.0.0.1", int(environ["PORT"])), Shop)
print("ready", flush=True)
server.serve_forever()

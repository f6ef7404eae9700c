import logging
import sqlite3

import flask
from werkzeug.serving import make_server

logging.disable(logging.ERROR)
app = flask.Flask(__name__)
database = sqlite3.connect(":memory:")
database.cursor().execute("CREATE TABLE prices (product INTEGER, cents INTEGER)")


@app.get("/health")
def health():
    return ""


@app.get("/prices/<int:product>")
def price(product):
    database.cursor().execute(f"SELECT cents FROM prices WHERE product = {product}")
    if product % 100 == 0:
        raise KeyError(f"product {product} has no price")
    return {"cents": 999}


server = make_server("127.0.0.1", 0, app)
print("port", server.port, flush=True)
server.serve_forever()

import logging
import threading
import time

import flask
from werkzeug.serving import make_server

logging.disable(logging.ERROR)
app = flask.Flask(__name__)
for name, answer in {
    "health": lambda: "",
    "ok": lambda: "",
    "missing": lambda: ("", 404),
    "fail": lambda: 1 / 0,
    "slow": lambda: time.sleep(0.3) or "",
    "hang": lambda: threading.Event().wait(),
}.items():
    app.add_url_rule("/" + name, name, answer)
server = make_server("127.0.0.1", 0, app, threaded=True)
print("port", server.port, flush=True)
server.serve_forever()

"""Gives each text of the JSON list on stdin to the real cloud-init as user data.

Prints a JSON list with cloud-init's complaint about each text, which is empty if it took the text.
"""
import io
import json
import logging
import sys
import tempfile

from cloudinit import handlers, helpers, user_data
from cloudinit.handlers import boot_hook, cloud_config, jinja_template, shell_script


def process(text, folder):
    paths = helpers.Paths({"cloud_dir": folder, "run_dir": folder})
    paths.get_ipath = paths.get_ipath_cur
    with open(paths.get_runpath("instance_data_sensitive"), "w") as file:
        json.dump({"v1": {"local_hostname": "web"}}, file)
    simple = [
        cloud_config.CloudConfigPartHandler(paths),
        shell_script.ShellScriptPartHandler(paths),
        boot_hook.BootHookPartHandler(paths, None),
    ]
    known = helpers.ContentHandlers()
    for handler in [*simple, jinja_template.JinjaTemplatePartHandler(paths, sub_handlers=simple)]:
        known.register(handler)
    state = dict(handlers=known, handlerdir=folder, handlercount=0, frequency="once-per-instance", data=None, excluded=[])
    sys.path.insert(0, folder)
    handlers.walk(user_data.UserDataProcessor(paths).process(text.encode()), handlers.walker_callback, state)


def complaint(text):
    log = io.StringIO()
    logging.basicConfig(stream=log, level=logging.WARNING, force=True)
    with tempfile.TemporaryDirectory() as folder:
        try:
            process(text, folder)
        except Exception as error:
            return repr(error)
    return log.getvalue()


print(json.dumps([complaint(text) for text in json.load(sys.stdin)]))

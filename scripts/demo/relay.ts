// Runs in a machine of the demo's LAN. It gets listening sockets of the real machine, and connects their clients onward.

import { connect, type Server } from "node:net";
import { pipeline } from "node:stream";

process.on("message", (target: { readonly host: string; readonly port: number }, server: Server) => {
  server.on("connection", (client) => pipeline(client, connect(target), client, () => undefined));
  process.send?.("listening");
});
process.once("disconnect", () => process.exit());

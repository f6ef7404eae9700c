/** With `node --import`, source code uses Connect as the bundle does. */
import { registerHooks } from "node:module";
import { CONNECT_MODULE, rewriteConnect } from "../../scripts/rewrite-connect.ts";

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    const { source = "" } = loaded;
    if (!CONNECT_MODULE.test(url)) return loaded;
    return {
      ...loaded,
      source: rewriteConnect(typeof source === "string" ? source : new TextDecoder().decode(source)),
    };
  },
});

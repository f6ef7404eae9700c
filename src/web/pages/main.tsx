/** Entry of the pages. */
import { render } from "preact";
import { App } from "./app.tsx";
import { beginSession } from "./data/session.ts";

await beginSession();
render(<App />, document.body);

/** In the package blixard-cli, this module takes the place of the daemon. A command that loads it fails with this error. */
import { BlixardError } from "#base/errors.ts";

throw new BlixardError("TOOL_MISSING", "this command works on the machine of a node, and this package has no node", {
  hint: "Nodes need Linux and the Debian package of Blixard. Run the command there.",
});

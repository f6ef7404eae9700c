/** A process that imports this file first has the bug that `BLIXARD_TEST_BUG` names. */
import { plantBug } from "./planted-bugs.ts";

plantBug(process.env["BLIXARD_TEST_BUG"] ?? "");

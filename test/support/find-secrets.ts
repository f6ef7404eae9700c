/** Searches a machine for the values of secrets. */
import { spawnSync } from "node:child_process";
import { readdir, readFile } from "node:fs/promises";

/** Returns the files that contain one of the texts, and the arguments and environments of processes that do. */
export async function findTexts(texts: readonly string[], directories: readonly string[]): Promise<readonly string[]> {
  // The texts must not be the arguments of this process either. With --null-data, an empty disk is not one long line.
  const options = ["--recursive", "--files-with-matches", "--null-data", "--fixed-strings", "--file=-"];
  const { stdout } = spawnSync("grep", [...options, ...directories], {
    input: texts.join("\n"),
    encoding: "utf8",
    env: { ...process.env, LC_ALL: "C" },
  });
  const found = stdout.split("\n").filter(Boolean);
  for (const pid of (await readdir("/proc")).filter((name) => /^\d+$/.test(name))) {
    for (const path of [`/proc/${pid}/cmdline`, `/proc/${pid}/environ`]) {
      const content = await readFile(path).catch(() => "");
      if (texts.some((text) => content.includes(text))) found.push(path);
    }
  }
  return found;
}

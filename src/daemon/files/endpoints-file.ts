/** `endpoints.json` in the run directory contains the addresses of a running node. */
import { existsSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { ENDPOINTS_FILE, type Endpoints } from "#config/paths.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";

const CHECK_MS = 1_000;

/** Writes the file again if something has deleted it, such as a cleaner of temporary files. */
export async function writeEndpointsFile(runDirectory: string, endpoints: Endpoints) {
  const path = join(runDirectory, ENDPOINTS_FILE);
  let writing = write();
  await writing;
  const watch = setInterval(() => {
    if (!existsSync(path)) writing = writing.then(write).catch(() => undefined);
  }, CHECK_MS);
  watch.unref();

  async function write(): Promise<void> {
    await mkdir(runDirectory, { recursive: true, mode: 0o711 });
    await replaceVolatileFile(path, `${JSON.stringify(endpoints, null, 2)}\n`);
  }

  return {
    async remove() {
      clearInterval(watch);
      await writing;
      await rm(path, { force: true });
    },
  };
}

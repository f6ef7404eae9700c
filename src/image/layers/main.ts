/**
 * Entry point of the converter for container images. It gets the file with a `LayerJob` as its argument, works
 * in its working directory, and prints the result or the error as JSON.
 */
import { readFileSync } from "node:fs";
import { toStorageError } from "#process/storage-error.ts";
import { TooMuchData } from "../formats/too-much-data.ts";
import { convertLayers, type LayerJob } from "./convert-layers.ts";

const job = JSON.parse(readFileSync(process.argv[2] ?? "", "utf8")) as LayerJob;
const answer = await convertLayers(process.cwd(), job).catch((error: unknown) => {
  const { code, message, hint } = toStorageError(error);
  return { error: { code, message, hint, isTooMuchData: error instanceof TooMuchData } };
});
process.stdout.write(JSON.stringify(answer));

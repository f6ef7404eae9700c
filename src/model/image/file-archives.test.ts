import assert from "node:assert/strict";
import { test } from "node:test";
import { archiveOfVolume, versionNotFound } from "./file-archives.ts";
import { FILE_ARCHIVES, titleOfImage } from "./image.ts";

test("messages call the archives mounted files, and never name their image", () => {
  for (const name of [FILE_ARCHIVES, archiveOfVolume("shop", "1a").name]) {
    assert.equal(titleOfImage(name), "the archive of mounted files");
    assert.match(versionNotFound(name).message, /^the cluster does not have the archive of a mounted file/);
  }
  assert.deepEqual([titleOfImage("app"), versionNotFound("app").message], ["image app", "there is no image named app"]);
});

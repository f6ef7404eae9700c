import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseLayerFiles, findFreeRange, groupLayers, MAXIMUM_LAYER_FILES } from "./layer-files.ts";

const file = (names: string, firstBlock: number, blockCount: number) => ({
  layers: { diffIds: names.split(" "), firstBlock, blockCount, indexBytes: 1 },
});

test("an image gets no file with a layer that it lacks, and of two files at one place only the larger", () => {
  const [base, small, mixed, rival] = [
    file("base", 0, 100),
    file("a", 100, 5),
    file("b old", 200, 50),
    file("c", 102, 9),
  ];
  assert.deepEqual(chooseLayerFiles([small, base, mixed, base], ["base", "a", "b"]), [base, small]);
  assert.deepEqual(chooseLayerFiles([small, base, rival], ["base", "a", "c"]), [base, rival]);
});

test("a new file takes the first gap that is large enough", () => {
  const taken = [file("b", 20, 10).layers, file("a", 0, 10).layers];
  assert.deepEqual(
    [10, 11].map((blocks) => findFreeRange(taken, blocks)),
    [10, 30],
  );
});

test("of very many layers, a change of any one costs less than a tenth, and the highest has its own file", () => {
  for (const length of [24, 40, 100, 127, 1000]) {
    const layers = Array.from({ length }, (_, index) => ({ index, sizeBytes: 1 }));
    const groups = groupLayers(layers, 0);
    assert.deepEqual(groups.flat(), layers);
    assert.ok(groups.length < MAXIMUM_LAYER_FILES && groups.every((group) => group.length < length / 10), `${length}`);
    assert.equal(groups.at(-1)?.length, 1);
    assert.equal(groupLayers(layers, MAXIMUM_LAYER_FILES - 1).length, 1);
  }
});

/** The thread that has the files of the history. `history-link.ts` starts it. */
import { parentPort, workerData } from "node:worker_threads";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { openHistoryFiles } from "./history-files.ts";
import { createDiskFolder } from "./history-folder.ts";
import { type Answer, callFiles, type Question, type ThreadSettings } from "./history-link.ts";

const { directory, limits } = workerData as ThreadSettings;
const files = openHistoryFiles(createDiskFolder(directory), limits, createSystemClock());

function answerTo(question: Question): Answer {
  try {
    return { result: callFiles(files, question) };
  } catch (error) {
    return { error: error instanceof Error ? error : new Error(String(error)) };
  }
}

parentPort?.on("message", (question: Question) => parentPort?.postMessage(answerTo(question), []));

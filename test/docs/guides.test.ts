/** All further documents whose commands need a node, with real guests. */
import { documents, FIRST_DOCUMENTS, needsNode, testDocuments } from "./follow-documents.ts";

testDocuments(documents.filter((document) => needsNode(document) && !FIRST_DOCUMENTS.includes(document)));

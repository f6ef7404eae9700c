/** All further documents whose commands need a node, with real guests. */
import { documents, FIRST_TUTORIAL, needsNode, testDocuments, TOUR } from "./follow-documents.ts";

testDocuments(documents.filter((document) => needsNode(document) && ![TOUR, FIRST_TUTORIAL].includes(document)));

/** The tour in the README and the tutorial "Getting started", with real guests. */
import { FIRST_DOCUMENTS, testDocuments } from "./follow-documents.ts";

testDocuments(FIRST_DOCUMENTS);

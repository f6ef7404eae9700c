/** The tour in the README and the tutorial "Run a service", with real guests. */
import { FIRST_DOCUMENTS, testDocuments } from "./follow-documents.ts";

testDocuments(FIRST_DOCUMENTS);

/** The tour in the README, with a real guest. */
import { testDocuments, TOUR } from "./follow-documents.ts";

testDocuments([TOUR]);

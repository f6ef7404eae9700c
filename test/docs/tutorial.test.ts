/** The tutorial "Getting started", with real guests. */
import { FIRST_TUTORIAL, testDocuments } from "./follow-documents.ts";

testDocuments([FIRST_TUTORIAL]);

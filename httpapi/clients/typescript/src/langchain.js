// tsc resolves this module to langchain.d.ts. The class has its own file, so that test/types.ts can compare the two.
export { SnipdbVectorStore } from "./vectorstore.js";

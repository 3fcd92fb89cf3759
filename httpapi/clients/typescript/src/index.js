export { Collection } from "./collection.js";
export { PutManyError, QuotaError, SnipdbError } from "./errors.js";
export { Snipdb } from "./snipdb.js";

"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SnipdbVectorStore = void 0;
var vectorstore_js_1 = require("./vectorstore.js");
Object.defineProperty(exports, "SnipdbVectorStore", { enumerable: true, get: function () { return vectorstore_js_1.SnipdbVectorStore; } });

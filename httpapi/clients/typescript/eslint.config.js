import js from "@eslint/js";

export default [
  { ignores: ["cjs"] },
  js.configs.recommended,
  {
    linterOptions: { reportUnusedDisableDirectives: "error" },
    languageOptions: { globals: {} },
    rules: {
      "no-undef": "off", // tsc finds these
      "no-var": "error",
      "prefer-const": "error",
      eqeqeq: ["error", "always"],
      "no-unused-vars": "error",
      "no-shadow": "error",
      "require-await": "error",
      "max-len": ["error", { code: 120 }],
    },
  },
];

// `tools/dev lint` applies these rules to new files. Prettier checks the format.
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import typescript from "typescript-eslint";

export default defineConfig(
  { files: ["**/*.{js,jsx,mjs,cjs,ts,tsx,mts,cts}"], extends: [js.configs.recommended] },
  // The steps of the tests run in Node.js, and pass functions to the page.
  { ignores: ["src/**"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  { files: ["src/**/*.{js,jsx,mjs,cjs}"], languageOptions: { globals: globals.browser } },
  { files: ["**/*.{ts,tsx,mts,cts}"], extends: [typescript.configs.recommended] },
  {
    files: ["src/**/*.{ts,tsx,mts,cts}"],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
  },
);

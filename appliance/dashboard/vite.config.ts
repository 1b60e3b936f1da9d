import { defineConfig } from "vite";

export default defineConfig({
  build: {
    target: "es2022",
    assetsInlineLimit: 0, // The Content-Security-Policy forbids `data:` addresses.
    modulePreload: false,
    reportCompressedSize: false,
  },
});

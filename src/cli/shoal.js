#!/usr/bin/env node
/** The `shoal` launcher, for both a clone and the installed package. It avoids recent syntax and APIs so that an outdated
 * Node can still print the version error. */
import { existsSync } from "node:fs"
import { fileURLToPath } from "node:url"

const fail = (message) => {
  process.stderr.write(`shoal: ${message}\n`)
  process.exit(1)
}

const at = (path) => new URL(path, import.meta.url)
const isClone = existsSync(at("./main.ts"))

// Client commands are allowed on Windows, because only nodes need Unix sockets, process groups and directory fsync.
if (process.platform === "win32" && ["up", "dev"].includes(process.argv[2])) {
  fail("nodes run on Linux and macOS; on Windows, use WSL 2: https://learn.microsoft.com/windows/wsl/install")
}

if (parseInt(process.versions.node) < 26) {
  const orLocally = process.platform === "linux" && !isClone
    ? `, or add one to your project with \`npm install node-linux-${process.arch}@26\`: \`npx --no-install shoal\` uses it`
    : ""
  fail(
    `Node ${process.versions.node} is too old: 26 or newer is needed; install one from https://nodejs.org${orLocally}`
  )
}

if (isClone && import.meta.url.includes("/node_modules/")) {
  fail(
    "this copy was not built because it was installed from a git URL with scripts disabled; " +
      "install it again without --ignore-scripts, or install the built package"
  )
}

/** The entry point is `main.ts` in a clone, `main.js` in the built package, and `dist/cli/main.js` in a git install. */
const main = ["./main.ts", "./main.js"].map(at).find((url) => existsSync(url)) ?? at("../../dist/cli/main.js")
try {
  await import(main.href)
} catch (error) {
  const missing = error?.code === "ERR_MODULE_NOT_FOUND" && /^Cannot find package '([^']+)'/.exec(error.message)?.[1]
  if (!missing) throw error
  const installation = fileURLToPath(at(isClone ? "../../" : "./")).replace(/node_modules\/.*/, "")
  fail(`the package ${missing} is missing; run \`npm ${isClone ? "ci" : "install"}\` in ${installation}`)
}

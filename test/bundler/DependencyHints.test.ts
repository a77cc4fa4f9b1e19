import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as DependencyHints from "../../src/bundler/DependencyHints.ts"

const noticesFor = (...names: ReadonlyArray<string>): string => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "hint-"))
  try {
    const dependencies = Object.fromEntries(names.map((name) => [name, "1"]))
    Fs.writeFileSync(Path.join(folder, "package.json"), JSON.stringify({ dependencies }))
    return DependencyHints.aboutScaling(folder).join()
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}

describe("DependencyHints", () => {
  it("names the flag for a WebSocket server", () => {
    assert.match(noticesFor("express", "socket.io"), /uses socket\.io .*--single-instance/)
    assert.match(noticesFor("ws"), /uses ws .*--single-instance/)
  })

  it("names the flag for a scheduler, even beside a broker", () => {
    assert.match(noticesFor("node-cron", "ioredis"), /uses node-cron .*--single-instance/)
    assert.isEmpty(noticesFor("cron-parser"))
  })

  it("says nothing to other apps, or to those that share their messages", () => {
    assert.isEmpty(noticesFor("express", "socket.io-client"))
    assert.isEmpty(noticesFor("socket.io", "@socket.io/postgres-adapter"))
    assert.isEmpty(noticesFor("ws", "ioredis"))
  })
})

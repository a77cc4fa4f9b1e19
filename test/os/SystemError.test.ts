import { assert, describe, it } from "@effect/vitest"
import * as Os from "node:os"
import * as SystemError from "../../src/os/SystemError.ts"

const failed = (code: string) => Object.assign(new Error(`${code}: no`), { code })

describe("SystemError", () => {
  it("explains a privileged port", () => {
    const refused = SystemError.explainListen("EACCES", { host: "127.0.0.1", port: 80 })
    assert.match(refused ?? "", /^no permission to listen on port 80 .* 1024 or higher, or grant CAP_NET_BIND_SERVICE/)
    assert.notInclude(SystemError.explainListen("EACCES", { host: "127.0.0.1", port: 8080 }) ?? "", "1024")
    assert.include(SystemError.explainListen("EMFILE", { host: "127.0.0.1", port: 8080 }) ?? "", "ulimit -n")
  })

  it("explains a port that is in use", () => {
    const taken = SystemError.explainListen("EADDRINUSE", { host: "127.0.0.1", port: 8080 })
    assert.strictEqual(
      taken,
      "port 8080 is in use (127.0.0.1); stop the process that is using it or choose another port"
    )
  })

  it("lists the available addresses when the requested one is missing", () => {
    const missing = SystemError.explainListen("EADDRNOTAVAIL", { host: "10.77.0.1", port: 80 })
    assert.match(missing ?? "", /^10\.77\.0\.1 is not a local address; available addresses: .*127\.0\.0\.1 \(lo/)
  })

  it("explains file errors and passes unknown ones through", () => {
    const told = (code: string) => SystemError.explainFile(failed(code), "/data")
    assert.include(told("ENOSPC"), "free up space for /data")
    assert.include(told("EROFS"), "read-only")
    assert.include(told("EMFILE"), "ulimit -n")
    assert.strictEqual(told("EISDIR"), "EISDIR: no")
    assert.strictEqual(told("ENOENT"), "ENOENT: no")
    const lost = SystemError.explainFile(failed("ENOENT"), `${Os.tmpdir()}/not/there`)
    assert.include(lost, `the directory ${Os.tmpdir()}/not does not exist; create it`)
  })

  it("names the owner of an inaccessible directory", () => {
    const own = process.geteuid?.() ?? 0
    assert.include(SystemError.explainFile(failed("EACCES"), Os.tmpdir()), `user ${own}`)
    assert.match(
      SystemError.explainFile(failed("EACCES"), `${Os.tmpdir()}/not/there`),
      new RegExp(`${Os.tmpdir()}\\b(?!/not)`)
    )
  })
})

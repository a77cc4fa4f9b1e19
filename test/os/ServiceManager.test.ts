import { assert, describe, it } from "@effect/vitest"
import * as ServiceManager from "../../src/os/ServiceManager.ts"

describe("ServiceManager.sockets", () => {
  const inherit = (names: string) =>
    ServiceManager.sockets({ LISTEN_FDS: "2", LISTEN_PID: "5", LISTEN_FDNAMES: names }, 5)

  it("picks the socket named http, or says how to get a single one", () => {
    assert.deepStrictEqual(inherit("other:http"), { _tag: "Http", descriptor: 4 })
    assert.include(JSON.stringify(inherit("a.socket:b.socket")), "FileDescriptorName=http")
    for (const names of ["http:http", "shoal.socket:shoal.socket"]) {
      assert.include(JSON.stringify(inherit(names)), "single ListenStream=")
    }
  })
})

describe("ServiceManager.isWatching", () => {
  const own = { pid: 500, ppid: 400, isTerminal: false }

  it("detects systemd, containers and terminals", () => {
    for (const one of [{ pid: 1 }, { ppid: 1 }, { isTerminal: true }]) {
      assert.isTrue(ServiceManager.isSupervised({}, { ...own, ...one }))
    }
    for (const env of [{ NOTIFY_SOCKET: "/run/notify" }, { SYSTEMD_EXEC_PID: "500" }]) {
      assert.isTrue(ServiceManager.isSupervised(env, own))
    }
  })

  it("does not mistake a script's child process for a systemd service", () => {
    assert.isFalse(ServiceManager.isSupervised({ SYSTEMD_EXEC_PID: "400", INVOCATION_ID: "a" }, own))
  })
})

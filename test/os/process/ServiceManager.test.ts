import { assert, describe, it } from "@effect/vitest"
import * as ServiceManager from "../../../src/os/process/ServiceManager.ts"

describe("ServiceManager.sockets", () => {
  const inherit = (names: string) =>
    ServiceManager.sockets({ LISTEN_FDS: "2", LISTEN_PID: "5", LISTEN_FDNAMES: names }, 5)

  it("picks the socket named http, or says how to get a single one", () => {
    assert.deepStrictEqual(inherit("other:http"), {
      _tag: "Found",
      sockets: { http: 4, public: undefined, publicTls: undefined }
    })
    assert.include(JSON.stringify(inherit("a.socket:b.socket")), "FileDescriptorName=http")
    for (const names of ["http:http", "shoal.socket:shoal.socket"]) {
      assert.include(JSON.stringify(inherit(names)), "single ListenStream=")
    }
  })

  it("assigns the public sockets by name, if their listeners are configured", () => {
    const env = (names: string) => ({
      LISTEN_FDS: `${names.split(":").length}`,
      LISTEN_PID: "5",
      LISTEN_FDNAMES: names
    })
    const both = { public: {}, publicTls: {} }
    const found = (http?: number, plain?: number, publicTls?: number): ServiceManager.Activation => ({
      _tag: "Found",
      sockets: { http, public: plain, publicTls }
    })
    assert.deepStrictEqual(ServiceManager.sockets(env("public-tls:shoal.socket:public"), 5, both), found(4, 5, 3))
    assert.deepStrictEqual(ServiceManager.sockets(env("public"), 5, both), found(undefined, 3))
    assert.deepStrictEqual(ServiceManager.sockets(env("public"), 5), found(3))
    assert.strictEqual(ServiceManager.sockets(env("http:public:public"), 5, both)._tag, "Unclear")
  })
})

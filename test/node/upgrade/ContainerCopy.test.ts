import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as ContainerCopy from "../../../src/platform/upgrade/drivers/ContainerCopy.ts"

const obstacle = (HostConfig: ContainerCopy.Container["HostConfig"]) =>
  ContainerCopy.obstacle({ Id: "1", Name: "/a", Image: "image", Config: {}, HostConfig, NetworkSettings: {} })

it("A published port prevents a second container, but an exposed port does not", () => {
  assert.isUndefined(obstacle({ NetworkMode: "bridge" }))
  assert.isUndefined(obstacle({ PortBindings: { "8080/tcp": null } }))
  assert.isUndefined(obstacle({ PortBindings: { "8080/tcp": [] } }))
  assert.match(
    obstacle({ PortBindings: { "8080/tcp": [{ HostPort: "80" }] } }) ?? "",
    /^the container a binds host ports/
  )
  assert.match(obstacle({ NetworkMode: "host" }) ?? "", /in-place$/)
})

const copy = (inspected: object, defaults: object = {}) =>
  ContainerCopy.copy(
    Schema.decodeSync(ContainerCopy.Container)({
      Id: "1",
      Name: "/a",
      Image: "old",
      Config: {},
      HostConfig: {},
      NetworkSettings: {},
      ...inspected
    }),
    Schema.decodeUnknownSync(ContainerCopy.Image)({ Config: defaults }),
    { image: "new", env: {}, labels: {} }
  )

it("A copy keeps every host setting that does not identify the original", () => {
  const kept = {
    Runtime: "runsc",
    PidsLimit: 100,
    MemorySwap: -1,
    MemorySwappiness: 0,
    VolumesFrom: ["data"],
    Devices: [{ PathOnHost: "/dev/fuse" }],
    Sysctls: { "net.core.somaxconn": "1024" },
    DnsSearch: ["example"],
    ShmSize: 1024,
    UsernsMode: "host",
    AddedByALaterEngine: true
  }
  const HostConfig = { ...kept, ContainerIDFile: "/run/id", AutoRemove: true, CpuShares: 0, MaskedPaths: null }
  assert.deepStrictEqual(copy({ HostConfig }).HostConfig, kept)
  assert.deepStrictEqual(copy({ HostConfig: { Runtime: "oci", MemorySwappiness: 0 } }).HostConfig, {})
})

it("A copy keeps overrides, but not the old image's defaults or the original's addresses", () => {
  const Healthcheck = { Test: ["NONE"] }
  const Config = { Healthcheck, StopSignal: "SIGINT", Hostname: "1", Image: "old" }
  const Networks = { shoal: { Aliases: ["nodes"], Links: ["db:db"], IPAddress: "192.0.2.1" } }
  const copied = copy({ Config, NetworkSettings: { Networks } }, { StopSignal: "SIGINT" })
  assert.deepInclude<object>(copied, { Healthcheck, Image: "new" })
  assert.doesNotHaveAnyKeys(copied, ["StopSignal", "Hostname"])
  assert.deepStrictEqual(copied.NetworkingConfig.EndpointsConfig, { shoal: { Aliases: ["nodes"], Links: ["db:db"] } })
})

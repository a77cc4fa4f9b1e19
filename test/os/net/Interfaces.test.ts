import { assert, describe, it } from "@effect/vitest"
import type * as Os from "node:os"
import * as Interfaces from "../../../src/os/net/Interfaces.ts"

const v4 = (address: string): Os.NetworkInterfaceInfo => ({
  address,
  family: "IPv4",
  netmask: "",
  mac: "",
  internal: false,
  cidr: null
})
const v6 = (address: string, scopeid: number): Os.NetworkInterfaceInfo => ({
  address,
  family: "IPv6",
  netmask: "",
  mac: "",
  internal: false,
  cidr: null,
  scopeid
})

const machine = {
  eth0: [v6("fe80::1", 2), v6("fd00::1", 0), v4("192.168.1.5"), v4("192.168.1.6")],
  wg0: [v4("10.9.0.1")],
  tun0: [v6("fe80::2", 3)]
}

describe("Interfaces", () => {
  it("returns the first IPv4 address of an interface or subnet", () => {
    for (
      const [place, address] of [
        ["eth0", "192.168.1.5"],
        ["wg0", "10.9.0.1"],
        ["10.0.0.0/8", "10.9.0.1"],
        ["192.168.1.6/32", "192.168.1.6"],
        ["fd00::/8", "fd00::1"],
        ["fe80::/10", undefined],
        ["172.16.0.0/12", undefined],
        ["tun0", undefined],
        ["eth1", undefined],
        ["constructor", undefined]
      ] as const
    ) assert.strictEqual(Interfaces.find(place, machine), address, place)
  })
})

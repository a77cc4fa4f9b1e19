import { assert, describe, it } from "@effect/vitest"
import * as CoreChecks from "../../../../src/platform/health/doctor/CoreChecks.ts"
import type { Facts, Peer } from "../../../../src/platform/health/doctor/Facts.ts"
import * as Findings from "../../../../src/platform/health/doctor/Findings.ts"

const peer = (id: string, more: Partial<Peer> = {}): Peer => ({
  id,
  silent: undefined,
  clock: { ahead: 3, within: 2 },
  datagrams: { short: true, long: true },
  closed: [],
  ...more
})

const well: Facts = {
  self: "a",
  master: "a",
  hasJoined: true,
  members: ["a", "b", "c"].map((id) => ({ id, status: "alive", release: "1" })),
  peers: [peer("b"), peer("c")],
  long: 1144,
  replication: { target: 3, underReplicated: 0, unavailable: 0, examples: [], unverified: [], problems: [] },
  machine: {
    disk: { folder: "/data", free: 1e10 },
    descriptors: { limit: 65_536, open: 60 },
    memory: 1e10
  },
  keys: undefined
}

const keys = (...primaries: ReadonlyArray<string>): Facts["keys"] =>
  primaries.map((id, at) => ({ node: `n${at}`, keys: [{ id, primary: true }], problem: undefined }))

/** Returns the failed checks, by name, after overriding some healthy facts. */
const wrong = (more: Partial<Facts>): Readonly<Record<string, string>> =>
  Object.fromEntries(
    Findings.of(CoreChecks.of({ ...well, ...more })).filter(({ isWell }) => !isWell).map((
      { check, text }
    ) => [check, text])
  )
const only = (check: string, text: string | RegExp, more: Partial<Facts>): void => {
  const found = wrong(more)
  assert.deepStrictEqual(Object.keys(found), [check])
  if (typeof text === "string") assert.strictEqual(found[check], text)
  else assert.match(found[check] ?? "", text)
}
const machine = (more: Partial<Facts["machine"]>): Partial<Facts> => ({ machine: { ...well.machine, ...more } })

describe("CoreChecks", () => {
  it("all pass for a healthy node, including one that is alone or has a key", () => {
    assert.deepStrictEqual(wrong({}), {})
    assert.deepStrictEqual(wrong({ peers: [], members: well.members.slice(0, 1) }), {})
    assert.deepStrictEqual(wrong({ keys: keys("k1", "k1") }), {})
    assert.deepStrictEqual(wrong(machine({ disk: undefined, descriptors: { limit: Infinity, open: undefined } })), {})
    for (const { remedy } of Findings.of(CoreChecks.of(well))) assert.isNull(remedy)
  })

  it("name members that failed, a missing master and different releases", () => {
    const [a, b, c] = well.members
    if (a === undefined || b === undefined || c === undefined) throw new Error("there are three")
    only("members", "b has failed", { members: [a, { ...b, status: "dead" }, c] })
    assert.deepStrictEqual(wrong({ members: [a, { ...b, status: "left", release: "0" }] }), {})
    only("members", /^a has been unable to contact any other member/, { hasJoined: false, peers: [], members: [a] })
    only("members", /no master/, { master: undefined })
    only("versions", "nodes run different releases: 1 on a, b; 2 on c", { members: [a, b, { ...c, release: "2" }] })
  })

  it("name versions that lack copies, and what blocks their repair", () => {
    const replication = { ...well.replication, examples: ["f@1"], problems: ["b: disk full"], underReplicated: 2 }
    only("replication", "fewer than 3 copies of 2 versions, such as f@1 (b: disk full)", { replication })
    only("replication", /^no reachable node .* 1 version, such as f@1/, {
      replication: { ...replication, unavailable: 1 }
    })
  })

  it("name another node whose network drops full-size packets", () => {
    only("packet size", /^a: .* to or from c are/, { peers: [peer("b"), peer("c", { dropsFullPackets: true })] })
    only("streams", /c/, { peers: [peer("c", { dropsFullPackets: true, silent: "no response" })] })
  })

  it("advise opening the control port only if it is closed", () => {
    const remedy = (closed: ReadonlyArray<string>) =>
      Findings.of(CoreChecks.of({ ...well, peers: [peer("b", { silent: "timed out", closed })] })).find(({ isWell }) =>
        !isWell
      )
        ?.remedy
    assert.match(remedy(["rpc 10.0.0.2:7947"]) ?? "", /^Open the --rpc port/)
    assert.match(remedy([]) ?? "", /^The port is open/)
  })

  it("identify a skewed clock, unless latency makes it uncertain", () => {
    const ahead = (ahead: number, within = 2) => ({ clock: { ahead, within } })
    only("clock", "clocks are out of sync with a: b by 5.0 s", { peers: [peer("b", ahead(5000)), peer("c")] })
    only("clock", "the clock on a is 5.0 s behind the others", {
      peers: [peer("b", ahead(5000)), peer("c", ahead(5001))]
    })
    assert.deepStrictEqual(wrong({ peers: [peer("b", ahead(1400, 600)), peer("c", { clock: undefined })] }), {})
  })

  it("identify blocked ports and protocols", () => {
    only("streams", /control connection to b \(refused\)/, {
      peers: [peer("b", { silent: "refused", clock: undefined }), peer("c")]
    })
    only("streams", "a: cannot connect to c (data 10.0.0.3:7948)", {
      peers: [peer("b"), peer("c", { closed: ["data 10.0.0.3:7948"] })]
    })
    only("datagrams", /^a: UDP .* to c are/, {
      peers: [peer("b"), peer("c", { datagrams: { short: false, long: false } })]
    })
    only("packet size", /1144-byte datagrams to c are/, {
      peers: [peer("b"), peer("c", { datagrams: { short: true, long: false } })]
    })
  })

  it("accept a node whose idle instances have filled its memory", () => {
    assert.deepStrictEqual(wrong(machine({ memory: 80 * 2 ** 20 })), {})
  })

  it("report resource shortages", () => {
    only("disk", "a: only 1 MiB free in /data", machine({ disk: { folder: "/data", free: 2 ** 20 } }))
    only("memory", /^a: only 1 MiB available/, machine({ memory: 2 ** 20 }))
    only("descriptors", /only 256/, machine({ descriptors: { limit: 256, open: 3 } }))
    only("descriptors", "a: 3990 of 4096 are in use", machine({ descriptors: { limit: 4096, open: 3990 } }))
  })

  it("report an unfinished key rotation", () => {
    only("key", "nodes use different cluster keys", { keys: keys("k1", "k2") })
    only("key", "k2 is still installed alongside k1", {
      keys: [{ node: "a", problem: undefined, keys: [{ id: "k1", primary: true }, { id: "k2", primary: false }] }]
    })
    only("key", "could not list the keys on a", { keys: [{ node: "a", problem: "no response", keys: [] }] })
  })
})

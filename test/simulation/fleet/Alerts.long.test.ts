/** Causes each fault for one subject and then for a second, and expects an alert and a recovery for each. */
import { Context, Layer, Schema } from "effect"
import { X509Certificate } from "node:crypto"
import { describe, expect, it } from "vitest"
import * as SharedMap from "../../../src/library/cluster/SharedMap.ts"
import * as TestCertificates from "../../platform/certificates/TestCertificates.ts"
import { keyOf } from "../lifecycle/Client.ts"
import { Watched } from "./Watched.ts"

interface Fault {
  readonly check: string
  /** The two subjects, as the alerts name them. By default, the last two nodes. */
  readonly subjects?: readonly [string, string]
  readonly label?: "WARNING"
  /** How long an alert may take. */
  readonly minutes?: number
  /** Whether several nodes may report the fault, such as both ends of a link. */
  readonly isRepeated?: boolean
  readonly prepare?: (fleet: Watched) => void
  readonly set?: (fleet: Watched, subject: string, isBroken: boolean) => void
  /** Repeats the fault while the subject is broken. */
  readonly everyMinute?: (fleet: Watched, subject: string) => void
  /** The calls that a function gets while it is broken, and otherwise. */
  readonly results?: readonly [broken: string, well: string]
}

const numberOf = (node: string): number => Number(node.slice(1))
const functions = ["shop", "mail"] as const

/** Two workers, which do not test the link between them. */
const unlinked = ["n4", "n5"] as const

it("has two workers to break", () => {
  using fleet = new Watched(5, functions)
  const members: ReadonlyArray<Record<"id" | "role", string>> = JSON.parse(fleet.request(1, "/system/members").body)
  expect(members.filter(({ role }) => role === "worker").map(({ id }) => id)).toEqual(unlinked)
})

const reading = (check: string, readings: object): Fault => ({
  check,
  set: (fleet, node, isBroken) => fleet.machine(numberOf(node)).readings = isBroken ? readings : {}
})

const power = (end: "crash" | "stop") => (fleet: Watched, node: string, isBroken: boolean) =>
  isBroken ? fleet.machine(numberOf(node))[end]() : fleet.start(numberOf(node))

const dayMs = 86_400_000
const hosts = ["shop.example.com", "mail.example.com"] as const

const skip = (fleet: Watched, ms: number): void => fleet.machines.forEach(({ skew }) => skew.offset += ms)

/** Drops the datagrams of at least `bytes` that a broken node sends. */
const lossy = (check: string, bytes: number): Fault => {
  const broken = new Set<string>()
  return {
    check,
    subjects: unlinked,
    minutes: 8,
    isRepeated: true,
    prepare: ({ net }) => {
      const send = net.send.bind(net)
      net.send = (from, port, payload, to) =>
        broken.has(from.ip) && payload.length >= bytes ? undefined : send(from, port, payload, to)
    },
    set: (_, node, isBroken) => broken[isBroken ? "add" : "delete"](`10.0.0.${numberOf(node)}`)
  }
}

/** Has both sides of a partition make a change. */
const onBothSides = (fleet: Watched, change: (machine: number) => unknown): void => {
  fleet.separate([1, 2, 3], [4, 5])
  fleet.world.runFor(45_000)
  for (const machine of [1, 5]) change(machine)
  fleet.net.heal()
  fleet.until("agree on a master", () => fleet.hasOneMaster)
}

const certify = (fleet: Watched, host: string, days: number) =>
  fleet.command("/system/certificates", TestCertificates.create([host], { days }))

const keys = [keyOf(1), keyOf(2)] as const

const faults: ReadonlyArray<Fault> = [
  { check: "calls", subjects: functions, results: ["500", "ok"] },
  { check: "calls", subjects: functions, results: ["abandoned/10000", "ok"] },
  { check: "functions", subjects: functions, results: ["crashed", "ok"], minutes: 7 },
  { check: "latency", subjects: functions, results: ["ok/2000", "ok"], label: "WARNING", minutes: 5 },
  { check: "members", set: power("crash") },
  { check: "members", set: power("stop"), label: "WARNING" },
  {
    check: "machines",
    prepare: (fleet) => {
      for (const at of [4, 5]) {
        fleet.command("/system/machines", {
          name: `n${at}`,
          address: `10.0.0.${at}:7946`,
          destination: `root@n${at}`,
          http: "127.0.0.1:8080"
        }, "PUT")
      }
    },
    set: power("stop")
  },
  reading("disk", { disk: { folder: "data", free: 1000 } }),
  { ...reading("disk", { disk: { folder: "data", free: 2 ** 30, largest: [] } }), label: "WARNING", minutes: 12 },
  reading("descriptors", { descriptors: { limit: 1024, open: 1000 } }),
  reading("memory", { memory: 2 ** 20 }),
  reading("isolation", { sandboxError: "bwrap is missing" }),
  {
    check: "streams",
    set: (fleet, node, isBroken) => fleet.machine(numberOf(node)).reachesPorts = !isBroken,
    minutes: 8
  },
  {
    check: "clock",
    subjects: unlinked,
    set: (fleet, node, isBroken) => fleet.machine(numberOf(node)).skew.offset = isBroken ? 5000 * numberOf(node) : 0,
    minutes: 8,
    isRepeated: true
  },
  {
    check: "watch",
    set: (fleet, node, isBroken) => fleet.machine(numberOf(node)).isDiskStuck = isBroken,
    minutes: 5
  },
  {
    check: "names",
    // The failure lasts for five minutes after the last attempt.
    minutes: 7,
    everyMinute: (fleet, node) => void fleet.startStray(100 + numberOf(node), { name: node })
  },
  {
    check: "settings",
    subjects: ["queue", "releases"],
    label: "WARNING",
    minutes: 32,
    prepare: (fleet) => fleet.machines.forEach(({ settings }) => Object.assign(settings, { queue: "", releases: "" })),
    set: (fleet, flag, isBroken) => fleet.machine(5).settings[flag] = isBroken ? "other" : ""
  },
  lossy("datagrams", 0),
  lossy("packet size", 1000),
  {
    check: "volumes",
    subjects: ["notes4", "notes5"],
    prepare: (fleet) => {
      for (const at of [4, 5]) {
        const options = { runtime: "process", volumes: ["data"] }
        fleet.command("/system/functions", { service: `notes${at}`, bundle: btoa("{}"), options, node: `n${at}` })
      }
    },
    set: (fleet, name, isBroken) => power("stop")(fleet, `n${name.at(-1)}`, isBroken)
  },
  {
    check: "tokens",
    subjects: ["ci", "deployer"],
    prepare: (fleet) => {
      fleet.command("/system/tokens", { name: "ci", scope: "read", expiresInMs: 20 * dayMs })
      fleet.command("/system/tokens", { name: "deployer", scope: "read", expiresInMs: 22 * dayMs })
      skip(fleet, 12 * dayMs)
    },
    set: (fleet, name, isBroken) =>
      isBroken ? skip(fleet, 2 * dayMs) : fleet.command(`/system/tokens/${name}`, {}, "DELETE")
  },
  {
    check: "certificates",
    subjects: hosts,
    prepare: (fleet) => {
      const { validFromDate } = new X509Certificate(TestCertificates.create(["now"]).chain)
      skip(fleet, validFromDate.getTime() - fleet.world.epoch + 3_600_000)
      for (const [at, domain] of hosts.entries()) {
        fleet.command("/system/domains", { domain, function: "shop" })
        certify(fleet, domain, 90 * (at + 1))
      }
    },
    set: (fleet, host, isBroken) => isBroken ? skip(fleet, 90 * dayMs) : certify(fleet, host, 900)
  },
  {
    check: "domains",
    subjects: hosts,
    set: (fleet, domain, isBroken) =>
      isBroken
        ? onBothSides(fleet, (at) => fleet.request(at, "/system/domains", { domain, function: functions[at % 5] }))
        : fleet.command("/system/domains", { domain, function: "shop", force: true })
  },
  {
    check: "public",
    prepare: (fleet) => {
      fleet.machines.forEach((machine) => machine.hasPublicListener = true)
      fleet.command("/system/domains", { domain: hosts[0], function: "shop" })
    },
    set: (fleet, node, isBroken) => fleet.firewalled[isBroken ? "add" : "delete"](`10.0.0.${numberOf(node)}`)
  },
  {
    check: "schedules",
    subjects: functions,
    minutes: 5,
    // The catalog can still be written, but no job can be stored.
    prepare: (fleet) => fleet.machines.forEach((machine) => machine.setDisk("nearly-full")),
    set: (fleet, name, isBroken) =>
      fleet.deploy(1, name, name, isBroken ? { options: { schedules: [{ cron: "* * * * *" }] } } : {})
  },
  {
    check: "key",
    set: (fleet, node, isBroken) => {
      const key = keys[numberOf(node) - 4] ?? keys[0]
      if (isBroken) fleet.command("/system/keys", { key: fleet.key.wrap(key.secret), wrappedWith: fleet.key.id })
      fleet.machine(numberOf(node)).setDisk(isBroken ? "read-only" : "healthy")
      if (isBroken) fleet.command("/system/keys", { id: key.id, force: true }, "DELETE")
    }
  },
  {
    check: "handover",
    subjects: ["carts", "sessions"],
    label: "WARNING",
    minutes: 12,
    isRepeated: true,
    set: (fleet, name, isBroken) => {
      const service = Context.Service<SharedMap.SharedMap<string>>(name)
      const layer = SharedMap.layer(service, { schema: Schema.String, spreadBy: name })
      if (isBroken) fleet.machine(1).embed(Layer.launch(layer))
      else for (const at of fleet.running) fleet.request(at, "/system/tags", { set: { [name]: `zone${at}` } })
    }
  },
  {
    check: "conflicts",
    subjects: functions,
    set: (fleet, name, isBroken) =>
      isBroken ? onBothSides(fleet, (at) => fleet.tryDeploy(at, name, `side ${at}`)) : fleet.deploy(1, name, "agreed")
  }
]

describe.each(faults.map((fault) => [fault.label ?? "FAILED", fault.check, fault] as const))(
  "%s %s",
  (label, check, fault) => {
    it("is announced for each subject, and so is its recovery", () => {
      const { minutes = 3, prepare, results, set, subjects: [first, second] = ["n4", "n5"] } = fault
      using fleet = new Watched(5, functions)
      if (label === "WARNING") fleet.command("/system/alerts", { warnings: true }, "PUT")
      prepare?.(fleet)
      const broken = new Set<string>()
      const run = () => {
        const calls = results === undefined
          ? []
          : functions.map((name) => `${name}/${results[broken.has(name) ? 0 : 1]}`)
        for (let minute = 0; minute < minutes; minute++) {
          for (const subject of broken) fault.everyMinute?.(fleet, subject)
          fleet.traffic(60, 2, ...calls)
        }
        return fleet.take().filter((line) => new RegExp(`^\\w+ ${check}\\b`).test(line))
      }
      const change = (subject: string, isBroken: boolean) => {
        broken[isBroken ? "add" : "delete"](subject)
        set?.(fleet, subject, isBroken)
        const expected = new RegExp(`^${isBroken ? label : "RECOVERED"} .*\\b${subject.replaceAll(".", "\\.")}\\b`)
        const lines = run()
        expect(lines).toEqual(
          Array(fault.isRepeated ? Math.max(1, lines.length) : 1).fill(expect.stringMatching(expected))
        )
      }
      expect(run()).toEqual([])
      change(first, true)
      change(second, true)
      change(first, false)
      change(second, false)
    })
  }
)

describe("a check whose only subject is the cluster", () => {
  const expectOnly = (fleet: Watched, minutes: number, line: RegExp) => {
    fleet.world.runFor(minutes * 60_000)
    expect(fleet.take().filter((each) => /^\w+ (?:versions|replication)/.test(each))).toEqual([
      expect.stringMatching(line)
    ])
  }

  it("announces different releases after an hour", () => {
    using fleet = new Watched(1)
    const other = fleet.startStray(2, { version: "1.0.1" })
    expectOnly(fleet, 63, /^FAILED versions/)
    other.stop()
    expectOnly(fleet, 3, /^RECOVERED versions/)
  })

  it("announces missing copies after five minutes", () => {
    using fleet = new Watched(3)
    fleet.machine(3).setDisk("full")
    fleet.tryDeploy(1, "shop", "text")
    expectOnly(fleet, 8, /^FAILED replication/)
    fleet.machine(3).setDisk("healthy")
    expectOnly(fleet, 5, /^RECOVERED replication/)
  })
})

describe("upgrades", () => {
  const run = (fleet: Watched, minutes: number): ReadonlyArray<string> => {
    fleet.traffic(60 * minutes, 5, "shop/ok")
    return fleet.take()
  }

  const apply = (fleet: Watched, version: string): void => {
    fleet.releases.push(version)
    fleet.command("/system/release", { action: "apply", version })
  }

  it("announce a broken release and an unreadable source separately, and nothing for a good release", () => {
    using fleet = new Watched(3, ["shop"])
    fleet.brokenVersions.add("1.1.0")
    apply(fleet, "1.1.0")
    expect(run(fleet, 5)).toEqual([expect.stringMatching(/^FAILED upgrade: .*1\.1\.0/)])
    fleet.sourceError = "the share is not mounted"
    expect(run(fleet, 5)).toEqual([expect.stringMatching(/^FAILED upgrade: cannot read the release source/)])
    fleet.sourceError = undefined
    expect(run(fleet, 5)).toEqual([expect.stringMatching(/^RECOVERED upgrade, .*release source/)])
    apply(fleet, "1.2.0")
    expect(run(fleet, 8)).toEqual([expect.stringMatching(/^RECOVERED upgrade, .*1\.1\.0/)])
    expect(fleet.request(1, "/system/doctor").body).toContain("all nodes run 1.2.0")
  })

  it("do not end the failure of a function that has had no call since", () => {
    using fleet = new Watched(3, functions)
    fleet.traffic(180, 2, "mail/500")
    expect(fleet.take()).toEqual([expect.stringMatching(/^FAILED calls: .*mail/)])
    apply(fleet, "1.1.0")
    expect(run(fleet, 15)).toEqual([])
    expect(fleet.request(1, "/system/doctor").body).toContain("all nodes run 1.1.0")
    fleet.traffic(180, 2, "mail/ok")
    expect(fleet.take()).toEqual([expect.stringMatching(/^RECOVERED calls, .*mail/)])
  })
})

describe("no alert", () => {
  it("follows a brief outage, bad requests or abandoned long polls", () => {
    using fleet = new Watched(3, ["blip", "parser", "poll"])
    fleet.command("/system/alerts", { warnings: true }, "PUT")
    fleet.traffic(3, 1, "blip/crashed")
    fleet.traffic(6, 0.3, "blip/502")
    fleet.traffic(1, 1, ...Array<string>(6).fill("parser/500"), "parser/ok")
    for (let turn = 0; turn < 360; turn++) {
      const poll = turn % 10 === 0 ? "ok/12000" : `abandoned/${3000 + turn % 8 * 1000}`
      fleet.traffic(1, 1, "blip/ok", `poll/${poll}`)
    }
    expect(fleet.take()).toEqual([])
    expect(fleet.doctor()).not.toMatch(/blip|parser|poll/)
  })

  it("follows deploys, a secret's rotation, a new node and a restart of every node", () => {
    using fleet = new Watched(3)
    for (const value of ["first-value", "second-value"]) {
      fleet.command("/system/secrets/KEY", { value }, "PUT")
      fleet.deploy(1, "shop", value, { options: { secrets: { KEY: "KEY" } } })
      fleet.traffic(5, 1, "shop/ok")
    }
    fleet.growTo(4)
    for (const machine of [1, 3, 2]) {
      fleet.restart(machine)
      fleet.traffic(5, 1, "shop/ok")
    }
    fleet.traffic(300, 2, "shop/ok")
    expect(fleet.take()).toEqual([])
  })
})

describe("warnings", () => {
  it("compare a function's latency with that of its first 75 seconds", () => {
    using fleet = new Watched(3, ["search"])
    fleet.command("/system/alerts", { warnings: true }, "PUT")
    fleet.traffic(75, 1, "search/ok")
    fleet.traffic(360, 1, "search/ok/2000")
    expect(fleet.take()).toEqual([
      expect.stringMatching(/^WARNING latency: calls to search take 2\.0 s instead of 5 ms, mostly in the function/)
    ])
  })

  it("are not sent unless the operator asks, and neither fail a check nor count as a problem", () => {
    using fleet = new Watched(3, functions)
    fleet.traffic(60, 2, "shop/ok")
    fleet.machine(3).stop()
    fleet.world.runFor(10_000)
    fleet.traffic(300, 2, "shop/ok/2000", "mail/ok", "mail/500", "mail/ok")
    const findings = fleet.doctor(2)
    for (const text of [/warn latency: calls to shop/, /warn calls: .* to mail/, /warn members: n3 stopped/]) {
      expect(findings).toMatch(text)
    }
    expect(findings).not.toMatch(/^failed/m)
    expect(fleet.request(2, "/metrics").body).toMatch(/^shoal_problems 0$/m)
    expect(fleet.take()).toEqual([])
  })

  it("do not miss a node that was told to leave, or that has been forgotten", () => {
    using fleet = new Watched(4)
    fleet.request(4, "/system/leave", {})
    fleet.machine(3).stop()
    fleet.world.runFor(120_000)
    expect(fleet.doctor().match(/n\d stopped/g)).toEqual(["n3 stopped"])
    fleet.command("/system/forget", { name: "n3" })
    expect(fleet.doctor()).not.toContain("stopped")
  })
})

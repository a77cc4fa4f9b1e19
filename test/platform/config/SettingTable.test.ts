import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import * as Result from "effect/Result"
import { readFileSync } from "node:fs"
import { up } from "../../../src/cli/definitions/Nodes.ts"
import { service } from "../../../src/cli/definitions/Service.ts"
import * as Cli from "../../../src/cli/parser/Cli.ts"
import * as UpArguments from "../../../src/cli/parser/UpArguments.ts"
import * as ServicePlan from "../../../src/cli/service/ServicePlan.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"
import { type Key, settings } from "../../../src/platform/config/SettingTable.ts"
import * as Arguments from "../../../src/platform/upgrade/drivers/Arguments.ts"
import * as LaunchEnv from "../../../src/platform/upgrade/drivers/LaunchEnv.ts"

type Values = { readonly [K in Key]?: string | ReadonlyArray<string> }

/** A valid value for each setting that differs from its default. */
const samples: Required<Values> = {
  name: "a",
  bind: "127.0.0.2:1",
  advertise: "10.0.0.1:2",
  join: ["127.0.0.1:3", "seed.example:4"],
  http: "127.0.0.1:5",
  public: ":80",
  publicTls: ":443",
  adminDomain: "admin.example.com",
  acmeEmail: "ops@example.com",
  acmeDirectory: "https://ca.test/",
  acmeCa: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----",
  adminAuth: "off",
  isolation: "required",
  grant: ["shop=/srv/shop:rw", "blog=/srv/my media"],
  cgroup: "delegated",
  appPorts: "firewalled",
  keepAlive: "75s",
  fastHttp: "off",
  requestLog: "all",
  trustProxy: ["loopback", "10.0.0.0/8"],
  rpc: "127.0.0.1:6",
  data: "127.0.0.1:7",
  datagramSize: "8900",
  dataDir: "/srv/shoal",
  profile: "wan",
  masterTimeout: "5s",
  minorityTimeout: "30s",
  tag: ["zone=a", "rack=2"],
  release: "9",
  label: "test",
  membersFile: "/run/members.json",
  linger: "30s",
  warmRestore: "30s",
  kvSize: "2GiB",
  queue: "postgres://db/jobs",
  on: ["member-failed,member-leave=./alert.sh", "*=cat"],
  eventHandler: ["a.sh", "b.sh"],
  handlerTimeout: "5s",
  releases: "npm:shoal",
  releasePolicy: "patch prerelease announce",
  releaseKey: "MCowBQYDK2VwAyEAKloYNyveWrR4PDSI1TxKsRrKtzFJcrG+Spf5CY86GMM=",
  releaseShares: "0.5%,50%",
  releaseHold: "2m",
  releaseCalls: "0",
  releaseDeadline: "2h",
  infrastructure: "docker",
  logLevel: "debug"
}

/** Returns the settings without which `key` is rejected or has no effect. */
const prerequisites = (key: Key): Values => {
  if (key === "adminDomain") return { publicTls: samples.publicTls }
  if (key === "grant") return { isolation: samples.isolation }
  if (key === "handlerTimeout") return { on: samples.on }
  if (/^acme(?!Email)/.test(key)) return { acmeEmail: samples.acmeEmail }
  return /^release[A-Z]|^infrastructure$/.test(key) ? { releases: samples.releases } : {}
}

const machine = { flags: {}, env: {}, hostname: "box", home: "/home/ada", version: "1.2.3", keyed: true }

const resolve = (input: Partial<NodeSettings.Input>) =>
  Result.getOrThrowWith(NodeSettings.resolve({ ...machine, ...input }), (why) => new Error(why))

const fileOf = (values: object) => Result.getOrThrow(NodeSettings.parseFile("node.json", JSON.stringify(values)))

const helpOf = async (...args: ReadonlyArray<string>) => {
  let help = ""
  const command = Cli.Command.make("shoal").pipe(Cli.Command.withSubcommands([up, service]))
  const print = (text: string | Uint8Array) => Effect.sync(() => void (help += String(text)))
  const options = { args: [...args, "--help"], version: "", color: false, width: undefined, print }
  await Effect.runPromise(Effect.provideService(Cli.run(command, options), Session, {} as Session["Service"]))
  return help.replace(/\s+/g, " ")
}

const [upHelp, serviceHelp] = [await helpOf("up"), await helpOf("service", "install")]
const reference = readFileSync(new URL("../../../docs/reference/configuration.md", import.meta.url), "utf8")

describe("SettingTable", () => {
  for (const [key, { description, env, flag, inherit, separator }] of Record.toEntries(settings)) {
    it(`derives everything for --${flag} from its row`, () => {
      assert.property(samples, key, "add a sample value for this setting")
      const [sample, flags] = [samples[key], prerequisites(key)]
      const all = { ...flags, [key]: sample }
      const expected = resolve({ flags: all })
      assert.notDeepEqual(expected, resolve({ flags }), "the setting has no effect")

      for (const text of [`--${flag} `, description, `env: ${env})`]) assert.include(upHelp, text)
      assert.include(reference, `\`${env}\``, "run `npm run docs`")
      assert.deepStrictEqual(resolve({ flags, env: { [env]: [sample].flat().join(separator) } }), expected)
      assert.deepStrictEqual(resolve({ flags, file: fileOf({ [flag]: sample }) }), expected)

      // A PEM block starts with a dash, which the fast parser leaves to the full one.
      const args = ["up", ...[sample].flat().flatMap((text) => [`--${flag}`, ` ${text}`])]
      const relaunched = UpArguments.read(Arguments.replace([...args, "--key-file", "old"], { "key-file": "new" }))
      assert.deepStrictEqual(resolve({ flags: { ...relaunched, ...flags } }), expected)

      const own = { config: expected, gossip: expected.bind, installed: { version: "1", entry: "" } }
      const variables = LaunchEnv.variables(own, { id: "", name: "b", replaces: "a" })
      if (inherit !== undefined) {
        assert.deepStrictEqual(resolve({ flags, env: { [env]: variables[env] } }), expected)
      } else if (key !== "name" && key !== "join") assert.notProperty(variables, env)

      if (key === "dataDir") return // The service has a fixed data directory.
      assert.include(serviceHelp, `env: ${env})`)
      const plan = Result.getOrThrow(ServicePlan.make({ ...machine, flags: all }, ["/usr/bin/shoal"]))
      assert.deepStrictEqual(plan.values[flag], sample)
    })
  }
})

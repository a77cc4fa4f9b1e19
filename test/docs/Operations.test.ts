/** An operator finds every warning and error of a node in docs/operations.md, and every flag and command in docs/settings.md. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as NodeSettings from "../../src/config/NodeSettings.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const read = (path: string): string => Fs.readFileSync(Path.join(root, path), "utf8")

/** Where the first argument is the message, or the message is beside the level. */
const direct = [
  /\blog(?:Warning|Error|Fatal)\(\s*(?:"([^"]+)"|`([^`$,]+))/g,
  /\b(?:log\("(?:warn|error)", |warn\()"([^"]+)"/g,
  /log: "(?:Warn|Error|Fatal)", message: "([^"]+)"/g
]

/** Messages that reach the log by a name, each file with how it writes them. */
const named: Readonly<Record<string, RegExp>> = {
  "cluster/Replication.ts": /closedBy\(cause, "([^"]+)"/g,
  "functions/protocol/Executor.ts": /(?<=logged = .*)(?:line|failure): "([^"]+)"/g,
  "cluster/keys/NodeKeyring.ts": /^ {2}(?:removed|full): "([^"]+)"/gm,
  "gateway/http/ConnectionLimit.ts": /"(too many clients[^"]+)"/g,
  "gateway/dispatch/InstancePool.ts": /\.log\(level, "([^"]+)"/g,
  "telemetry/otel/Exporters.ts": /\blog\("([^"]+)"/g,
  "gateway/metrics/GatewayTelemetry.ts": /\blog\("([^"]+)"/g
}

/** A message that is no literal where it is logged, and the file that has the literals. */
const indirect =
  /\blog(?:Warning|Error|Fatal)(?:\(\s*(?![\s"`])|(?=[,\s]))|level: "(?:warn|error)",\s*message\b|\.log\((?:level|"(?:warn|error)"), (?!")/

const indirectFiles = [
  "cluster/Replication.ts",
  "node/DataPlane.ts", // takes what the gateway logs
  "cluster/keys/NodeKeyring.ts",
  "gateway/http/ConnectionLimit.ts",
  "gateway/Gateway.ts", // passes on
  "gateway/ThreadServer.ts", // passes on what telemetry logs
  "gateway/dispatch/Dispatcher.ts", // `Executor.logged`
  "node/NodeTelemetry.ts" // passes on
]

type Sources = Readonly<Record<string, string>>

/** What a node may run; the simulator and the client commands log nothing. */
const sources: Sources = Object.fromEntries(
  Fs.readdirSync(Path.join(root, "src"), { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts") && !/^(testing|cli)\//.test(file))
    .map((file) => [file, read(`src/${file}`).replace(/^\s*(?:\/\*\*|\*|\/\/).*$/gm, "")])
)

const messages = (files: Sources): ReadonlyArray<string> =>
  Object.entries(files).flatMap(([file, text]) =>
    [...direct, ...[named[file] ?? []].flat()].flatMap((pattern) =>
      [...text.matchAll(pattern)].map(([, literal, template]) => (literal ?? template ?? "").trim())
    )
  )

const plain = (text: string): string => text.replaceAll("`", "")

const unexplained = (files: Sources, page: string): ReadonlyArray<string> =>
  messages(files).filter((message) => !plain(page).includes(plain(message)))

/** What is written as code in a line. */
const spans = (line: string): ReadonlyArray<string> =>
  [...line.matchAll(/(`+) ?(.+?) ?\1(?!`)/g)].map(([, , text]) => text ?? "")

describe("docs/operations.md", () => {
  const page = read("docs/operations.md")

  it("explains every warning and error that a node may log", () => {
    assert.isAbove(messages(sources).length, 60)
    assert.deepStrictEqual(unexplained(sources, page), [], "explain these in its table of log lines")
    for (const [file, pattern] of Object.entries(named)) {
      assert.isNotEmpty([...(sources[file] ?? "").matchAll(pattern)], file)
    }
  })

  it("names the texts of today for a node that does not start or is not ready", () => {
    const all = Object.values(sources).join("\n") + read("src/cli/Client.ts")
    const chapters = page.slice(page.indexOf("| a command says"), page.indexOf("## A member is missing"))
    const shown = chapters.split("\n").flatMap((line) => spans(line.split(" | ")[0] ?? "")).filter((text) =>
      / /.test(text)
    )
    assert.isAbove(shown.length, 15)
    assert.deepStrictEqual(shown.filter((text) => !text.includes("curl") && !all.includes(text)), [])
  })

  it("would be caught without one", () => {
    const files = { "a.ts": `Effect.logWarning(\n  "the moon is down"\n)`, "b.ts": `this.log("error", "no tide", {})` }
    assert.deepStrictEqual(unexplained(files, page), ["the moon is down", "no tide"])
  })

  it("knows every file that logs a message by another name than its text", () => {
    const found = Object.entries(sources).filter(([, text]) => indirect.test(text)).map(([file]) => file)
    assert.sameMembers(found, indirectFiles)
  })

  it("explains no line that is never written", () => {
    const known = new Set(messages(sources))
    const lines = page.slice(page.indexOf("**Members and network**")).split("\n").filter((line) =>
      line.startsWith("| `")
    )
    const shown = lines.flatMap((line) => spans(line.split(" | ")[0] ?? ""))
    assert.deepStrictEqual(shown.filter((line) => !known.has(line)), [])
  })
})

describe("docs/settings.md", () => {
  it("has every setting of a node with its variable", () => {
    const page = read("docs/settings.md")
    const settings: ReadonlyArray<NodeSettings.Setting> = Object.values(NodeSettings.settings)
    for (const { env, flag } of settings) {
      assert.match(page, new RegExp(`^\\| \`--${flag}[ \`].*\`${env}\``, "m"))
    }
  })

  it("has every command", () => {
    const page = read("docs/settings.md")
    const all = read("src/cli/Root.ts").split("Command.withSubcommands([").at(-1)?.split("]")[0] ?? ""
    const names = all.split(",").map((name) => name.trim()).filter((name) => name !== "")
    assert.isAbove(names.length, 10)
    for (const name of names) assert.include(page, `\`shoal ${name}`)
  })
})

import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as JsonSchema from "effect/JsonSchema"
import * as Schema from "effect/Schema"
import * as SchemaRepresentation from "effect/SchemaRepresentation"
import * as Path from "node:path"
import * as CommandHelp from "../../src/build/docs/CommandHelp.ts"
import { files } from "../../src/build/docs/FunctionJsonDocs.ts"
import { list, read, root } from "../../src/build/docs/Repository.ts"
import * as FunctionSettings from "../../src/cli/deploy/FunctionSettings.ts"
import { flagName } from "../../src/cli/options/DeployOption.ts"
import * as OptionFlags from "../../src/cli/options/OptionFlags.ts"
import * as JobPolicy from "../../src/platform/jobs/JobPolicy.ts"
import * as Project from "../bundler/Project.ts"

const page = read("docs/reference/function-json.md")
const published = JSON.parse(read("docs/function.schema.json"))

/** Validates a value against the committed JSON Schema, as an editor would. */
const isValid = (value: unknown): boolean => {
  const schema = SchemaRepresentation.fromJsonSchemaDocument(JsonSchema.fromSchemaDraft07(published), {
    patterns: "apply"
  })
  return Schema.decodeUnknownResult(schema as Schema.Codec<unknown>)(value, { onExcessProperty: "error" })._tag ===
    "Success"
}

describe("the function.json reference and JSON Schema", () => {
  it("are up to date", () => {
    assert.sameMembers(
      [...files.keys()],
      ["docs/reference/function-json.md", "docs/function.schema.json", "docs/project.schema.json"]
    )
    for (const [file, text] of files) assert.strictEqual(read(file), text, `${file}: run \`npm run docs\``)
  })

  it("link every option flag to a field", async () => {
    const help = (await CommandHelp.collect(["deploy"]))[0]?.text ?? ""
    const linked = Array.from(page.matchAll(/\| `--([a-z-]+)` \|/g), ([, flag]) => flag)
    assert.includeMembers(linked, Object.keys({ ...OptionFlags.limits, ...OptionFlags.flags }).map(flagName))
    for (const flag of linked) assert.include(help, `  --${flag} `)
  })

  it("give the job defaults that nodes apply", () => {
    const { attempts, backoffMs } = published.properties.jobs.properties
    assert.deepInclude(JobPolicy.defaults, { attempts: attempts.default, backoffMs: backoffMs.default })
  })

  it.live("accept the examples, as the CLI does", () =>
    Effect.gen(function*() {
      const examples = list("examples", "/function.json")
      assert.isNotEmpty(examples)
      for (const file of examples) {
        assert.isTrue(isValid(JSON.parse(read(file))), file)
        assert.isNotEmpty((yield* FunctionSettings.read(Path.join(root, Path.dirname(file)))).fields)
      }
    }))

  it.live("accept $schema and the short forms, without a warning from the CLI", () =>
    Effect.gen(function*() {
      const settings = {
        ...JSON.parse(/```json\n(.*?)```/s.exec(page)?.[1] ?? ""),
        env: { WORKERS: 4, DEBUG: true },
        command: ["python3", "app.py"],
        schedule: ["@daily", { cron: "@hourly", overlap: "queue" }],
        release: "migrate",
        processes: { mail: "send", clock: { count: 0 } }
      }
      assert.isTrue(isValid(settings))
      const found = yield* FunctionSettings.read(yield* Project.of({ "function.json": JSON.stringify(settings) }))
      assert.isString(found.fields.$schema)
      assert.isEmpty(found.notices)
    }).pipe(Effect.scoped))

  it.each([
    { limit: {} },
    { name: "A b" },
    { limits: { memoryMb: 1 } },
    { jobs: { attempts: 1.5 } },
    { runtime: "vm" },
    { schedule: { cron: "@daily", tz: "UTC" } }
  ])("reject %j", (settings) => assert.isFalse(isValid(settings)))
})

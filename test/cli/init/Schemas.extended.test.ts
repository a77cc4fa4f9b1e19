/** Adds each setting in a platform's published schema to a project, and expects it to change what `shoal init` writes. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import * as Projects from "../deploy/Projects.ts"
import * as Accounting from "./Accounting.ts"
import type { Schema } from "./Platforms.ts"
import * as Platforms from "./Platforms.ts"

const projects = Projects.make()
beforeAll(Platforms.install)
afterAll(projects.close)

const maxDepth = 3

const makeReader = (root: Schema) => {
  const expand = (schema: Schema | boolean | undefined, depth = 0): ReadonlyArray<Schema> => {
    if (typeof schema !== "object" || depth > 8) return []
    const target = schema.$ref?.split("/").slice(1).reduce((outer, key) => Reflect.get(outer, key) ?? {}, root)
    const parts = [target ?? [], schema.allOf ?? [], schema.anyOf ?? [], schema.oneOf ?? []].flat()
    return [...parts.length > 0 && !schema.properties ? [] : [schema], ...parts.flatMap((_) => expand(_, depth + 1))]
  }
  const childOf = (schema: Schema, key: string | number) =>
    typeof key === "number" ? schema.items : schema.properties?.[key] ??
      Object.entries(schema.patternProperties ?? {}).find(([pattern]) => new RegExp(pattern).test(key))?.[1] ??
      schema.additionalProperties
  const at = (keys: Accounting.Keys) =>
    keys.reduce((all, key) => all.flatMap((each) => expand(childOf(each, key))), expand(root))
  /** Each table has one field, so that no field can hide another. */
  const valuesOf = (schema: Schema, depth = 0): ReadonlyArray<unknown> =>
    expand(schema).flatMap((each): ReadonlyArray<unknown> => {
      if (each.enum !== undefined || "const" in each) return each.enum?.slice(0, 6) ?? [each.const]
      if (depth >= maxDepth) return ["text"]
      if (each.items !== undefined) return valuesOf(each.items, depth + 1).map((value) => [value])
      const fields = Object.entries(each.properties ?? {})
      if (fields.length > 0) return fields.flatMap(([key, _]) => valuesOf(_, depth + 1).map((one) => ({ [key]: one })))
      const types = { string: "text", boolean: true, number: 600, integer: 600, array: ["text"], object: { a: "text" } }
      return [each.type ?? Object.keys(types)].flat().flatMap((type) => Reflect.get(types, type) ?? [])
    })
  return { at, valuesOf }
}

/** The settings that rightly change nothing: rules without an effect, an empty directory, and Shoal's own behavior. */
const implied: Record<string, ReadonlyArray<RegExp>> = {
  vercel: [/^routes = \[\{"(?:src|source|continue)":[^,]+\}\]$/, /^routes = \[\{"handle":"filesystem"\}\]$/],
  "vercel with builds": [/^headers = \[\{"source":"text"\}\]$/],
  netlify: [/^(?:build|context\.production)\.edge_functions = "text"$/],
  wrangler: [/^assets\.html_handling = "auto-trailing-slash"$/, /^assets\.not_found_handling = "(?:404-page|none)"$/],
  sam: [/\.Daily\.Properties\.State = true$/]
}

it.each(Object.entries(Platforms.schemas))("accounts for each published setting of %s", async (name, read) => {
  const sample = Accounting.samples[name] ?? expect.unreachable()
  const directory = projects.write(Accounting.files)
  const { at, valuesOf } = makeReader(await read())
  const plain = await Accounting.translate(directory, sample, sample.config)
  const settings = new Map<string, object>()
  for (const table of Accounting.tablesIn(sample.config)) {
    const present = table.reduce((outer, key) => Reflect.get(outer, key), sample.config)
    for (const [key, schema] of at(table).flatMap(({ properties = {} }) => Object.entries(properties))) {
      const path = Accounting.pathOf([...table, key])
      if (key in present || plain.ignored.some((outer) => path.startsWith(`${outer}.`))) continue
      for (const value of valuesOf(schema).filter((each) => each !== null && each !== false)) {
        settings.set(
          `${path} = ${JSON.stringify(value)}`,
          Accounting.withSetting(sample.config, [...table, key], value)
        )
      }
    }
  }
  const silent: Array<string> = []
  for (const [setting, config] of settings) {
    if ((await Accounting.translate(directory, sample, config)).text === plain.text) silent.push(setting)
  }
  const expected = implied[name] ?? []
  expect(settings.size).toBeGreaterThan(100)
  expect(silent.filter((setting) => !expected.some((pattern) => pattern.test(setting)))).toEqual([])
  expect(expected.filter((pattern) => !silent.some((setting) => pattern.test(setting)))).toEqual([])
})

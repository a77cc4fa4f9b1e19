/** Generates the reference page and the JSON Schema of `function.json`, and the JSON Schema of `shoal.json`. */
import * as JsonSchema from "effect/JsonSchema"
import * as Schema from "effect/Schema"
import { flagName } from "../../cli/options/DeployOption.ts"
import { FunctionJson } from "../../platform/declaration/FunctionJson.ts"
import { ProjectJson } from "../../platform/declaration/ProjectJson.ts"
import { read } from "./Repository.ts"

interface Node extends Partial<Record<"type" | "description" | "flag" | "defaultText", string>> {
  readonly [keyword: string]: unknown
  readonly keywords?: object
  readonly enum?: ReadonlyArray<string | number>
  readonly allOf?: ReadonlyArray<Node>
  readonly anyOf?: ReadonlyArray<Node>
  readonly items?: Node
  readonly properties?: Readonly<Record<string, Node>>
  readonly additionalProperties?: Node
}

const toDocument = (declared: Schema.Top) =>
  JsonSchema.toDocumentDraft07(Schema.toJsonSchemaDocument(declared, {
    onExcessProperty: "error",
    includeAnnotationKey: (key) => ["flag", "defaultText", "keywords"].includes(key)
  }))

/** Effect puts a field's annotations under `allOf`, where editors do not look for them. */
const toNode = (declared: Schema.Top): Node =>
  JSON.parse(JSON.stringify(toDocument(declared).schema), (_, node: Node) => {
    const { allOf: [{ keywords, ...annotations } = {}] = [], ...rest } = node
    return annotations.description === undefined ? node : { ...rest, ...keywords, ...annotations }
  })

const root = toNode(FunctionJson)

const typeOf = (node: Node): string =>
  (node.anyOf?.map(typeOf) ?? node.enum?.map((value) => `\`${JSON.stringify(value)}\``))?.join(" or ") ??
    (node.type === "integer" ? `${String(node["minimum"])} to ${String(node["maximum"])}` : node.type ?? "any")

const rows = (node: Node, prefix: string): ReadonlyArray<string> => [
  ...Object.entries(node.properties ?? {}).flatMap(([name, field]) => {
    const flag = field.flag === undefined ? "" : `\`--${flagName(field.flag)}\``
    const fallback = "default" in field ? `\`${JSON.stringify(field["default"])}\`` : field.defaultText ?? ""
    const cells = [`\`${prefix}${name}\``, typeOf(field), fallback, flag, field.description]
    return [`| ${cells.join(" | ")} |`, ...rows(field, `${prefix}${name}.`)]
  }),
  ...node.anyOf?.flatMap((member) => rows(member, prefix)) ?? [],
  ...node.items ? rows(node.items, prefix.replace(/\.$/, "[].")) : [],
  ...node.additionalProperties ? rows(node.additionalProperties, `${prefix}NAME.`) : []
]

/** Drops the annotations that editors do not know, and the links that they cannot follow. */
const forEditors = (key: string, value: unknown): unknown => {
  if (key === "flag" || key === "defaultText") return undefined
  return key === "description" ? String(value).replace(/\[(.+?)\]\(.+?\)/g, "$1") : value
}

const page = "docs/reference/function-json.md"
const table = ["| Field | Value | Default | Flag | Description |", "|---|---|---|---|---|", ...rows(root, "")].join(
  "\n"
)
const header = { $schema: "http://json-schema.org/draft-07/schema#", allowComments: true, allowTrailingCommas: true }

/** The up-to-date text of each file. The table is the last part of its page. */
export const files: ReadonlyMap<string, string> = new Map([
  [page, read(page).replace(/^\| Field \|.*/ms, () => `${table}\n`)],
  ["docs/function.schema.json", `${JSON.stringify({ ...header, ...root }, forEditors, 2)}\n`],
  ["docs/project.schema.json", `${JSON.stringify({ ...header, ...toNode(ProjectJson) }, forEditors, 2)}\n`]
])

/** Parses JSON for a response, so that `JSON.stringify` writes its numbers with all their digits. PURE. */
import type * as Schema from "effect/Schema"

const json = JSON as JSON & { readonly rawJSON: (text: string) => unknown }

export const parseExactly = (text: string): Schema.Json =>
  JSON.parse(
    text,
    (_, value: unknown, context?: { readonly source?: string }) =>
      typeof value === "number" && context?.source !== undefined ? json.rawJSON(context.source) : value
  )

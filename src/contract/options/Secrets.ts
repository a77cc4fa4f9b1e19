/** A version's references to secrets. The values are stored separately, and are read when an instance starts. PURE. */
import * as Schema from "effect/Schema"

const maxReferences = 64

export const isName = (text: string): boolean => /^[A-Za-z_]\w{0,99}$/.test(text) && text !== "__proto__"

export const nameRule = "up to 100 letters, digits and underscores, not starting with a digit"

/** Maps each environment variable to the name of the secret that supplies its value. */
export const Secrets = Schema.Record(Schema.String, Schema.String).check(
  Schema.makeFilter((references: Readonly<Record<string, string>>) => {
    const entries = Object.entries(references)
    if (entries.length === 0 || entries.length > maxReferences) return `expected 1 to ${maxReferences} secrets`
    return entries.flat().every(isName) ? undefined : `expected names of ${nameRule}`
  })
)

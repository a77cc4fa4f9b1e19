/** Formats notifications for chat services. An error message may contain anything, so the text can neither mention
 * anyone nor carry markup. PURE. */
import type { Format } from "../../api/AlertSchemas.ts"
import type { Incident } from "./Incidents.ts"

/** Discord accepts 2,000 characters, and ntfy 4,096 bytes. */
const maxLength = 1800
const maxBytes = 4000
const maxLine = 500

const fits = (text: string): boolean => text.length <= maxLength && new TextEncoder().encode(text).length <= maxBytes

const count = (number: number, one: string, many: string): ReadonlyArray<string> =>
  number === 0 ? [] : [`${number} ${number === 1 ? one : many}`]

/** A zero-width space defuses a mention. Addresses such as `admin@host` are left intact. */
const clean = (text: string): string =>
  text.slice(0, maxLine).toWellFormed().replace(/[\p{Cc}\p{Cf}\s]+/gu, " ").replaceAll("`", "'")
    .replace(/(?<![a-z\d])@|@(?=everyone|here|channel|all)/gi, "@\u200b")

const labelOf = ({ entry, phase }: Incident): "FAILED" | "WARNING" | "RECOVERED" =>
  phase !== "failed" ? "RECOVERED" : entry.isWarning === true ? "WARNING" : "FAILED"

const describe = (
  node: string,
  incidents: ReadonlyArray<Incident>
): { readonly text: string; readonly omitted: ReadonlyArray<Incident> } => {
  const { FAILED = [], RECOVERED = [], WARNING = [] } = Object.groupBy(incidents, labelOf)
  const counts = [
    ...count(FAILED.length, "failure", "failures"),
    ...count(WARNING.length, "warning", "warnings"),
    ...count(RECOVERED.length, "recovery", "recoveries")
  ]
  const groups = Map.groupBy([...FAILED, ...WARNING, ...RECOVERED], (each) => `${labelOf(each)} ${each.entry.check}`)
  // Each check gets a line before any gets a second one.
  const ordered = [...groups.values()].flatMap((group) => [...group.entries()]).sort(([a], [b]) => a - b)
  let text = `Shoal (${clean(node)}): ${counts.join(", ")}`
  for (const [at, [, incident]] of ordered.entries()) {
    const { entry: { check, text: cause }, phase, remedy } = incident
    const remedyLine = phase !== "failed" || text.includes(clean(remedy)) ? "" : `\n  ${clean(remedy)}`
    const missedNote = phase === "missed" ? " (it ended before it could be announced)" : ""
    const lines = phase === "failed"
      ? `\n${labelOf(incident)} ${clean(`${check}: ${cause}`)}${remedyLine}`
      : `\nRECOVERED ${clean(`${check}, was: ${cause}`)}${missedNote}`
    if (!fits(text + lines)) {
      const omitted = ordered.slice(at).map(([, each]) => each)
      return { text: `${text}\nand ${omitted.length} more; run 'shoal doctor'`, omitted }
    }
    text += lines
  }
  return { text, omitted: [] }
}

/** Returns a message, and the incidents that it covers. If the ones that it only counts fit into the next message, they
 * stay due, so that they are named too. */
export const compose = (
  node: string,
  due: ReadonlyArray<Incident>
): { readonly text: string; readonly covered: ReadonlyArray<Incident> } => {
  const { omitted, text } = describe(node, due)
  const isDeferred = omitted.length < due.length && describe(node, omitted).omitted.length === 0
  return { text, covered: isDeferred ? due.filter((each) => !omitted.includes(each)) : due }
}

export const test = (node: string): string =>
  `Shoal (${clean(node)}): this is a test. Failures and recoveries will appear here.`

/** ntfy shows the body as it is. Slack reads `text` and Discord `content`, and each ignores the other's fields. */
export const encode = (format: Format, text: string): { readonly contentType: string; readonly body: string } =>
  format === "text" ? { contentType: "text/plain; charset=utf-8", body: text } : {
    contentType: "application/json",
    body: JSON.stringify({
      text: text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;"),
      mrkdwn: false,
      unfurl_links: false,
      content: `\`\`\`\n${text}\n\`\`\``,
      allowed_mentions: { parse: [] }
    })
  }

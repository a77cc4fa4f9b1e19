/** Prepares an app's modules for `shoal dev --inspect`. PURE. */

/** Returns a statement that opens the inspector once per process. After a reload, the previous instance holds the port
 * until it stops, so the statement keeps trying. */
export const opener = (
  port: number
): string => `;globalThis[Symbol.for("shoal.inspector")] ??= (function open({ process, setTimeout }) {
  const probe = process.getBuiltinModule("node:net").createServer().unref()
  probe.on("error", () => setTimeout(open, 100, globalThis).unref())
  return probe.listen(${port}, "127.0.0.1", () =>
    probe.close(() => process.getBuiltinModule("node:inspector").open(${port}, "127.0.0.1")))
})(globalThis);
`

/** Returns the mappings of a module that is not compiled: each line maps to itself. */
export const sameLines = (code: string): string => `AAAA${";AACA".repeat(code.split("\n").length - 1)}`

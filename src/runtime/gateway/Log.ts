/** The gateway's logger. The main thread writes these lines to the node's log. */
export type Log = (line: {
  readonly level: "info" | "warn" | "error"
  readonly message: string
  readonly fields: Readonly<Record<string, unknown>>
}) => void

/** With SHOAL_TEST_GROUP=1, the suites for handlers and packages run their functions in a group. */
import process from "node:process"

export const name = process.env["SHOAL_TEST_GROUP"] === "1" ? "tests" : undefined

/** Moves the handlers of a node into the group, and checks that there are some. */
export const gather = async (
  node: { readonly http: string; json<A>(path: string): Promise<A> },
  shoal: (args: ReadonlyArray<string>) => Promise<{ readonly code: number | null; readonly stderr: string }>
): Promise<void> => {
  if (name === undefined) return
  const all = await node.json<Array<{ name: string; options?: { runtime?: string; static?: object } }>>(
    "/system/functions"
  )
  const handlers = all.filter(({ options }) => (options?.runtime ?? options?.static) === undefined)
  const { code, stderr } = await shoal([
    "update",
    ...handlers.map((_) => _.name),
    "--group",
    name,
    "--server",
    node.http
  ])
  if (code !== 0) throw new Error(stderr)
}

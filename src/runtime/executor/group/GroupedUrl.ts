/** Marks the URL of a member's module with the member's ID, which then appears in stack traces and profiles. PURE. */

export const fragmentOf = (id: number): string => `#member-${id}`

/** Returns the first member that appears in a URL or a stack trace. */
export const findId = (text: string): number | undefined => {
  const id = /#member-(\d+)/.exec(text)?.[1]
  return id === undefined ? undefined : Number(id)
}

/** Finds everything that a program has started, even after a process has left its group or lost its parent. PURE.
 *
 * A process belongs to the tree if its parent or its session does. A daemon can shed both between two looks at the
 * process table, and is then recognized by a variable that it has inherited. */

export interface Process {
  readonly pid: number
  readonly parent: number
  readonly session: number
}

export interface Table {
  readonly children: ReadonlyMap<number, ReadonlyArray<Process>>
  readonly sessions: ReadonlyMap<number, ReadonlyArray<Process>>
  /** The orphans, by the value of the variable that marks a tree. */
  readonly marked: ReadonlyMap<string | undefined, ReadonlyArray<Process>>
}

export interface Tree {
  readonly mark: string | undefined
  /** Only sessions that still have a process are kept, because the ID of any other could be reused. */
  sessions: ReadonlySet<number>
}

/** `leader` must lead a session of its own. */
export const make = (leader: number, mark: string | undefined): Tree => ({ mark, sessions: new Set([leader]) })

export const index = (processes: ReadonlyArray<Process>, markOf: (process: Process) => string | undefined): Table => ({
  children: Map.groupBy(processes, ({ parent }) => parent),
  sessions: Map.groupBy(processes, ({ session }) => session),
  marked: Map.groupBy(processes, markOf)
})

/** Returns the IDs of the tree's processes, and remembers their sessions. */
export const update = (self: Tree, { children, marked, sessions }: Table): Array<number> => {
  const found = new Set([...self.sessions].flatMap((session) => sessions.get(session) ?? []))
  if (self.mark !== undefined) marked.get(self.mark)?.forEach((process) => found.add(process))
  const seen = new Set<number>()
  for (const { pid, session } of found) {
    children.get(pid)?.forEach((child) => found.add(child))
    if (!seen.has(session)) sessions.get(session)?.forEach((member) => found.add(member))
    seen.add(session)
  }
  self.sessions = seen
  return [...found].map(({ pid }) => pid)
}

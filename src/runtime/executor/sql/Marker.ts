/** A file through which a database's process tells the node what it is doing, even while SQLite blocks its thread. */
import * as Fs from "node:fs"

/** The descriptors of the process. */
export const descriptors = { pipe: 3, marker: 4 } as const

const bytes = 64

/** Any two writes differ, so an unchanged file means that the process has made no progress. */
export const makeWriter = (descriptor: number): (request?: string) => void => {
  let count = 0
  return (request = "") => void Fs.writeSync(descriptor, `${request} ${count++}`.padEnd(bytes), 0)
}

export interface Mark {
  /** The ID of the request that SQLite is running, or an empty string. */
  readonly request: string
  readonly text: string
}

export const read = (descriptor: number): Mark => {
  const buffer = Buffer.alloc(bytes)
  const text = buffer.toString("latin1", 0, Fs.readSync(descriptor, buffer, 0, bytes, 0))
  return { request: text.split(" ", 1)[0] ?? "", text }
}

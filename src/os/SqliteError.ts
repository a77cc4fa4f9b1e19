/** Classifies the errors of `node:sqlite` by their codes, so that a bug is never blamed on the disk. */
import process from "node:process"
import * as SystemError from "./SystemError.ts"

/** SQLite's result codes. Only `shortRead` is an extended one. */
const codes = {
  error: 1,
  internal: 2,
  readOnly: 8,
  corrupt: 11,
  full: 13,
  mismatch: 20,
  misuse: 21,
  range: 25,
  notADatabase: 26,
  shortRead: 522
} as const

/** Returns 0 for an error that did not come from SQLite. */
export const extendedCodeOf = (cause: unknown): number =>
  cause instanceof Error && "errcode" in cause ? Number(cause.errcode) : 0

export const is = (cause: unknown, ...names: ReadonlyArray<keyof typeof codes>): boolean =>
  names.some((name) => codes[name] === extendedCodeOf(cause) || codes[name] === (extendedCodeOf(cause) & 0xff))

/** `PERM`, `READONLY`, `IOERR`, `CORRUPT`, `FULL`, `CANTOPEN`, `NOLFS` and `NOTADB`. */
const diskCodes: ReadonlyArray<number> = [3, 8, 10, 11, 13, 14, 22, 26]

/** Whether SQLite or a system call could not read or write a file. */
export const isDiskFault = (cause: unknown): boolean =>
  diskCodes.includes(extendedCodeOf(cause) & 0xff) || (cause instanceof Error && "syscall" in cause)

const isBug = (cause: unknown): boolean =>
  cause instanceof TypeError || cause instanceof ReferenceError || SystemError.codeOf(cause) === "ERR_INVALID_STATE" ||
  is(cause, "internal", "mismatch", "misuse", "range")

/** Returns the error's message, with advice if the program is at fault. */
export const explain = (cause: unknown): string => {
  const message = SystemError.messageOf(cause)
  return isBug(cause)
    ? `${message}; this is a bug in Shoal on Node.js ${process.versions.node}, so please report it`
    : message
}

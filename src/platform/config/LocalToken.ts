/** Manages a node's local admin token and lets the CLI find it. The token is stored in a file that only its owner can
 * read.
 *
 * The CLI knows a node's address but not its data directory, so it does not know where the file is. To find out, it
 * sends a request with a random challenge. The node's 403 response contains the path of the token file and an HMAC that
 * proves the node knows the token. The HMAC input includes the address that the CLI connected to. A process on another
 * port therefore cannot trick the CLI into sending it the token, either by returning the file's path or by relaying the
 * challenge to the real node. */
import * as Crypto from "node:crypto"
import * as Fs from "node:fs/promises"
import type { IncomingHttpHeaders } from "node:http"
import type { Socket } from "node:net"
import * as Path from "node:path"
import { isLoopback } from "../../library/membership/Loopback.ts"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"

export interface LocalToken {
  /** The absolute path of the token file. */
  readonly file: string
  readonly token: string
}

/** An incoming HTTP request or response. */
interface Message {
  readonly headers: IncomingHttpHeaders
  readonly socket: Partial<Pick<Socket, "localAddress" | "localPort" | "remoteAddress" | "remotePort">>
}

const fileName = "admin-token"

export const fileIn = (dataDir: string): string => Path.resolve(dataDir, fileName)

const read = (file: string): string | undefined =>
  /^[A-Za-z0-9_-]{32,100}$/.exec(TextFile.readSync(file)?.trim() ?? "")?.[0]

/** Reads the token file in `dataDir`, creating the file if necessary, and makes it accessible only to its owner. */
export const open = async (dataDir: string): Promise<LocalToken> => {
  const file = fileIn(dataDir)
  const { mode } = await Fs.stat(file).catch(async (cause: unknown) => {
    if (SystemError.codeOf(cause) !== "ENOENT") throw cause
    await DataDirectory.make(dataDir)
    await DataDirectory.put(file, `${Crypto.randomBytes(32).toString("base64url")}\n`)
    return Fs.stat(file)
  })
  await Fs.access(file, Fs.constants.R_OK)
  const token = read(file)
  if (token === undefined) throw new Error("expected 32 to 100 letters, digits, dashes or underscores")
  if ((mode & 0o077) !== 0) await Fs.chmod(file, 0o600)
  return { file, token }
}

/** Copies the token, if there is one, to the data directory of a replacement node. */
export const copy = async ({ from, to }: { readonly from: string; readonly to: string }): Promise<void> => {
  const token = read(fileIn(from))
  if (token === undefined) return
  await DataDirectory.make(to)
  await DataDirectory.put(fileIn(to), `${token}\n`)
}

const isSameMachine = ({ localAddress, remoteAddress = "" }: Message["socket"]): boolean =>
  isLoopback(remoteAddress) || remoteAddress === localAddress

const prove = (
  token: string,
  { challenge, host = "", port }: {
    readonly challenge: string
    readonly host: string | undefined
    readonly port: number | undefined
  }
): string =>
  Crypto.createHmac("sha256", token).update(`${host.replace(/^::ffff:/, "")} ${port} ${challenge}`).digest("base64url")

/** A visitor behind a proxy could use neither the path nor the proof, but need not learn where the data is. */
const isForwarded = (headers: IncomingHttpHeaders): boolean =>
  ["forwarded", "via", "x-real-ip", "x-forwarded-for", "origin"].some((name) => name in headers)

/** Builds the response headers for a challenge from a local client. Returns no headers for any other request. */
export const offer = ({ file, token }: LocalToken, { headers, socket }: Message): ReadonlyArray<string> => {
  const challenge = headers["x-shoal-challenge"]
  if (typeof challenge !== "string" || !isSameMachine(socket) || isForwarded(headers)) return []
  const proof = prove(token, { challenge, host: socket.localAddress, port: socket.localPort })
  return ["X-Shoal-Token-File", Buffer.from(file).toString("base64url"), "X-Shoal-Token-Proof", proof]
}

/** Reads the token from the file named in a response. Returns undefined if the file is unreadable or the response
 * does not prove that the server knows the token. */
export const accept = (challenge: string, { headers, socket }: Message): string | undefined => {
  const named = headers["x-shoal-token-file"]
  if (typeof named !== "string" || !isSameMachine(socket)) return undefined
  const file = Buffer.from(named, "base64url").toString()
  // Opening a UNC path would make Windows contact another machine.
  const token = Path.basename(file) === fileName && !/^[\\/]{2}/.test(file) ? read(file) : undefined
  if (token === undefined) return undefined
  const proof = prove(token, { challenge, host: socket.remoteAddress, port: socket.remotePort })
  return headers["x-shoal-token-proof"] === proof ? token : undefined
}

/** Creates certificates for tests with the `openssl` command. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"

/** Both fields are PEM text. */
export interface Pair {
  readonly chain: string
  readonly key: string
}

export interface Options {
  /** Default: self-signed. The result does not include the issuer's certificate. */
  readonly issuer?: Pair
  readonly days?: number
  /** The argument of `openssl req -newkey`. Default: ECDSA P-256. */
  readonly keyType?: string
}

/** `names` are host names or IPv4 addresses. Names with a space are used only as the subject, as for a CA. */
export const create = (names: ReadonlyArray<string>, { days = 90, issuer, keyType }: Options = {}): Pair => {
  const cwd = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-certificate-"))
  const read = (file: string): string => Fs.readFileSync(Path.join(cwd, file), "utf8")
  const alternatives = names.filter((name) => !name.includes(" "))
    .map((name) => `${/^[\d.]+$/.test(name) ? "IP" : "DNS"}:${name}`)
  try {
    if (issuer !== undefined) Fs.writeFileSync(Path.join(cwd, "issuer.pem"), issuer.chain + issuer.key)
    execFileSync("openssl", [
      ..."req -x509 -noenc -keyout key.pem -out chain.pem -newkey".split(" "),
      ...keyType === undefined ? ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"] : [keyType],
      "-days",
      String(days),
      "-subj",
      `/CN=${names[0]}`,
      ...alternatives.length === 0 ? [] : ["-addext", `subjectAltName=${alternatives.join(",")}`],
      ...issuer === undefined ? [] : ["-CA", "issuer.pem", "-CAkey", "issuer.pem"]
    ], { cwd, stdio: "pipe" })
    return { chain: read("chain.pem"), key: read("key.pem") }
  } finally {
    Fs.rmSync(cwd, { recursive: true })
  }
}

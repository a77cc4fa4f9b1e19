/** Parses the settings for automatic certificates. PURE. */
import * as Result from "effect/Result"
import * as Endpoint from "./Endpoint.ts"
import type { Acme } from "./NodeConfig.ts"

export const defaultDirectory = "https://acme-v02.api.letsencrypt.org/directory"

export const settings = {
  acmeEmail: {
    flag: "acme-email",
    env: "SHOAL_ACME_EMAIL",
    metavar: "EMAIL",
    description: "Enable automatic TLS certificates with this contact email and accept the CA's terms"
  },
  acmeDirectory: {
    flag: "acme-directory",
    env: "SHOAL_ACME_DIRECTORY",
    metavar: "URL",
    description: "ACME directory of the certificate authority",
    default: "Let's Encrypt"
  },
  acmeCa: {
    flag: "acme-ca",
    env: "SHOAL_ACME_CA",
    metavar: "FILE",
    description: "Root certificate to trust when connecting to a private ACME directory, as a PEM file or PEM text"
  }
} as const

interface RawValue {
  readonly text: string
  readonly from: string
}

interface Input {
  readonly keyed?: boolean
  readonly textOf?: (path: string) => string | undefined
}

const parseDirectory = ({ from, text }: RawValue): Result.Result<string, string> => {
  const url = URL.parse(text)
  const isSecure = url?.protocol === "https:" || (url?.protocol === "http:" && Endpoint.isLoopback(url.hostname))
  return url !== null && isSecure && url.username + url.password === ""
    ? Result.succeed(url.href)
    : Result.fail(`${from}: expected an https:// URL without credentials, such as ${defaultDirectory}`)
}

const parseCa = ({ from, text }: RawValue, { textOf }: Input): Result.Result<string, string> => {
  const pem = text.startsWith("-----") ? text : textOf?.(text)
  if (pem === undefined) return Result.fail(`${from}: cannot read ${text}; expected a PEM file of at most 64 KiB`)
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g)
  return blocks === null
    ? Result.fail(`${from}: no certificate was found; expected a block that starts with -----BEGIN CERTIFICATE-----`)
    : Result.succeed(blocks.join("\n").replace(/\s*[\r\n]\s*/g, "\n"))
}

export const resolve = (
  find: (key: keyof typeof settings) => RawValue | undefined,
  input: Input
): Result.Result<Acme | undefined, string> =>
  Result.gen(function*() {
    const [email, directory, ca] = [find("acmeEmail"), find("acmeDirectory"), find("acmeCa")]
    if (email === undefined) {
      const lone = directory ?? ca
      return lone === undefined ? undefined : yield* Result.fail(`${lone.from}: this setting requires --acme-email`)
    }
    if (!/^[^\s@,:<>?]{1,64}@[^\s@,:<>?]{1,253}$/.test(email.text)) {
      return yield* Result.fail(
        `${email.from}: "${email.text}" is not a valid email address; use a value such as ops@example.com`
      )
    }
    if (input.keyed !== true) {
      return yield* Result.fail(
        `${email.from}: a cluster key is required to encrypt private keys; create one with ` +
          "`shoal key generate` and pass it with --key-file or SHOAL_KEY"
      )
    }
    return {
      email: email.text,
      directory: directory && (yield* parseDirectory(directory)),
      ca: ca && (yield* parseCa(ca, input))
    }
  })

/** Converts the settings to environment variables for a replacement node. */
export const toVariables = (acme: Acme | undefined): Readonly<Record<string, string>> =>
  acme === undefined ? {} : {
    [settings.acmeEmail.env]: acme.email,
    ...(acme.directory === undefined ? {} : { [settings.acmeDirectory.env]: acme.directory }),
    ...(acme.ca === undefined ? {} : { [settings.acmeCa.env]: acme.ca })
  }

/** The format of an access token and of the identifiers derived from its SHA-256 hash. PURE.
 *
 * A token is 256 random bits, so a fast hash is enough to protect it. The prefix lets secret scanners detect leaked
 * tokens. */

export const prefix = "shoal_"
export const randomBytes = 32

export const isToken = (text: string): boolean => /^shoal_[\w-]{43}$/.test(text)

/** The ID that users see. */
export const idOf = (hash: string): string => hash.slice(0, 12)

/** The name of the token's catalog record, which must fit in a DNS label. */
export const recordNameOf = (hash: string): string => hash.slice(0, 40)

/** Names are displayed and logged, so this rejects a token that was pasted as a name by mistake. */
export const isName = (text: string): boolean => /^[A-Za-z0-9][\w.-]{0,39}$/.test(text) && !text.startsWith(prefix)

export const nameRule = "up to 40 letters, digits, dots, underscores and hyphens, starting with a letter or digit"

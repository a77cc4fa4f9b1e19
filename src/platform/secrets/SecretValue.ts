/** The limits on a secret's value. PURE. */

export const maxBytes = 16 * 1024

/** Shorter values are not masked in logs, because they would match ordinary text. */
export const minMaskedLength = 4

export const tooLarge = `the value is larger than the limit of ${maxBytes} bytes`
export const notText = "the value is not valid text; encode binary data as base64 first"

/** Explains why a value cannot be stored, without quoting it. */
export const findProblem = (value: string): string | undefined => {
  if (value === "") return "the value is empty"
  if (value.length > maxBytes || new TextEncoder().encode(value).length > maxBytes) return tooLarge
  return value.includes("\0") || !value.isWellFormed() ? notText : undefined
}

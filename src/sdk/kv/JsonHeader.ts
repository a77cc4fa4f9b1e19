/** Makes JSON text safe to send in an HTTP header. PURE. */

/** In JSON, line breaks and tabs occur only between tokens, and other special characters only in strings. */
export const toAscii = (text: string): string =>
  text.replace(/[\t\n\r]/g, " ").replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`)

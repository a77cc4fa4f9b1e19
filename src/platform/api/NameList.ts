/** Shortens a list of names for a message. PURE. */
import { abridge } from "../../os/text/Phrase.ts"

export const formatList = (names: ReadonlyArray<string>): string => abridge(names, names.length <= 4 ? 4 : 3)

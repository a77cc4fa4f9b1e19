/** Recognizes a node of 0.11.0, which rejects a request with a field that it does not know, and changes nothing. */
import type { CommandError } from "../Failure.ts"

/** Whether a deploy was rejected for saying where it comes from. Only the message names the field. */
export const lacksProvenance = ({ answer }: CommandError): boolean =>
  answer?.["reason"] === "bad-request" &&
  /excess property[^]*\["(?:declared|isNameDerived|keep|replace|source|takeOver)"\]/.test(String(answer["message"]))

/** Whether `shoal dev` started this node. */
import process from "node:process"

export const isOn: boolean = process.env["SHOAL_DEV"] === "1"

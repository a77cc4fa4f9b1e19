/** Chooses the `Content-Type` of a static file. */
import { lookup } from "mrmime"

const office = "application/vnd.openxmlformats-officedocument"

/** `mrmime` omits vendor types. */
const extraTypes: Readonly<Record<string, string>> = {
  ".7z": "application/x-7z-compressed",
  ".apk": "application/vnd.android.package-archive",
  ".avi": "video/x-msvideo",
  ".bz2": "application/x-bzip2",
  ".deb": "application/vnd.debian.binary-package",
  ".dmg": "application/x-apple-diskimage",
  ".docx": `${office}.wordprocessingml.document`,
  ".eot": "application/vnd.ms-fontobject",
  ".flac": "audio/flac",
  ".ico": "image/x-icon",
  ".kml": "application/vnd.google-earth.kml+xml",
  ".m3u": "audio/x-mpegurl",
  ".m3u8": "application/vnd.apple.mpegurl",
  ".m4v": "video/x-m4v",
  ".mkv": "video/x-matroska",
  ".odp": "application/vnd.oasis.opendocument.presentation",
  ".ods": "application/vnd.oasis.opendocument.spreadsheet",
  ".odt": "application/vnd.oasis.opendocument.text",
  ".pkpass": "application/vnd.apple.pkpass",
  ".ppt": "application/vnd.ms-powerpoint",
  ".pptx": `${office}.presentationml.presentation`,
  ".rar": "application/vnd.rar",
  ".srt": "application/x-subrip",
  ".tar": "application/x-tar",
  ".usdz": "model/vnd.usdz+zip",
  ".vcf": "text/vcard",
  ".xls": "application/vnd.ms-excel",
  ".xlsx": `${office}.spreadsheetml.sheet`,
  ".xz": "application/x-xz"
}

export const of = (path: string): string => {
  if (path.endsWith("/apple-app-site-association")) return "application/json"
  const extension = /(?<=[^/])\.[^./]*$/.exec(path)?.[0].toLowerCase() ?? ""
  const type: unknown = extraTypes[extension] ?? lookup(extension)
  if (typeof type !== "string") return "application/octet-stream"
  return type.startsWith("text/") ? `${type}; charset=utf-8` : type
}

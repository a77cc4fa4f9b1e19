import "./style.css"

export const metadata = { icons: "/logo.svg" }

export default function Layout({ children }) {
  return <html lang="en"><body>{children}</body></html>
}

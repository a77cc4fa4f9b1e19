import { Links, Outlet, Scripts } from "react-router"
import "./style.css"

export default function Root() {
  return (
    <html lang="en">
      <head>
        <link rel="icon" href="/logo.svg" />
        <Links />
      </head>
      <body>
        <Outlet />
        <Scripts />
      </body>
    </html>
  )
}

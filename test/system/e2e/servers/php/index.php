<?php
$path = parse_url($_SERVER["REQUEST_URI"], PHP_URL_PATH);
switch ($path) {
  case "/early": http_response_code(401); echo "refused"; break;
  case "/cookies": header("set-cookie: a=1"); header("set-cookie: b=2", false); echo "ok"; break;
  case "/redirect": header("location: /there"); break;
  case "/empty": http_response_code(204); break;
  case "/large": header("content-length: 3000000"); echo str_repeat("x", 3000000); break;
  case "/stream": foreach (["one", "two", "three"] as $part) { echo $part; flush(); } break;
  case "/short": header("content-length: 100"); echo "part"; break;
  default:
    $body = file_get_contents("php://input");
    $field = fn($name) => $_SERVER[$name] ?? "";
    echo implode("|", [$field("REQUEST_METHOD"), $path, $field("QUERY_STRING"), $field("CONTENT_LENGTH"),
      $field("HTTP_X_TEST"), $field("HTTP_COOKIE"), strlen($body), crc32($body)]);
}

# Writes the seat's page while the image is built: ttyd's own page, which is part of its binary, with page.js.
set -eu
cd "$(dirname "$0")"

ttyd --interface 127.0.0.1 --port 7681 true &
curl --silent --show-error --fail --compressed --noproxy '*' --retry 20 --retry-connrefused --output index.html http://127.0.0.1:7681/
kill $!

printf '<script>%s</script>\n' "$(cat page.js)" >>index.html
chmod a+r index.html

# Saves ttyd's own page, which is part of its binary, while the image is built. page.py extends it.
set -eu
cd "$(dirname "$0")"

ttyd --interface 127.0.0.1 --port 7681 true &
curl --silent --show-error --fail --compressed --noproxy '*' --retry 20 --retry-connrefused --output ttyd.html http://127.0.0.1:7681/
kill $!

chmod a+r ttyd.html

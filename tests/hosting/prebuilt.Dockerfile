# A stand-in for the Rust image that compiles nothing. Its `cargo` installs the program that is being tested.
FROM replab-stand-in/debian
COPY replab /prebuilt/
RUN printf '#!/bin/sh\nexec install -D /prebuilt/replab /out/bin/replab\n' >/usr/bin/cargo && chmod 755 /usr/bin/cargo

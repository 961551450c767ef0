# A stand-in for the Rust image that compiles nothing. Its `cargo` installs the program that is being tested.
FROM replab-stand-in/debian
# Like the compiler, it fails unless each of the checkout's symbolic links leads to a directory.
COPY replab links /prebuilt/
RUN printf '#!/bin/sh -e\nxargs -I LINK test -d /src/LINK </prebuilt/links\nexec install -D /prebuilt/replab /out/bin/replab\n' >/usr/bin/cargo && chmod 755 /usr/bin/cargo

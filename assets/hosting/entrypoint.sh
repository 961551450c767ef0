# A container that was killed leaves its lab in the home directory. If that can't be removed, the start screen says so.
replab clean --quiet
exec "$@"

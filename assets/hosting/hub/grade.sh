# Grades the hand-ins of all seats. Arguments are further options of `replab grade`.
if [ -e /course/course.toml ]; then export REPLAB_COURSE=/course; fi

# Without this, the students of a restored copy would get no points.
if [ -n "$(find /hand-ins -not -readable -not -uid "$(id -u)" -not -name lost+found -print -quit 2>/dev/null)" ]; then
  echo "Some hand-ins belong to another user, as after a restore. Start or restart the hub, which repairs that." >&2
  exit 2
fi

if [ -z "$(find /hand-ins -type f -print -quit)" ]; then
  echo "There are no hand-ins yet. A seat writes one as soon as its student opens a lesson." >&2
  exit 2
fi

if [ -e /teacher/extensions.toml ]; then
  case " $* " in *" --extensions"*) ;; *) set -- --extensions /teacher/extensions.toml "$@" ;; esac
fi
case " $* " in *" --gradebook"*) ;; *) set -- --gradebook /grades/gradebook.csv "$@" ;; esac

exec replab grade /hand-ins --exclude "${TEACHERS-}" --report /grades/grades.csv --report /grades/grades.html "$@"

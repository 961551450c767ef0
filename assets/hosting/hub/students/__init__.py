"""Reads students.csv: `rows` splits it, `header` finds the students' rows, `layout` finds their columns, and `accounts`
validates them. `passwords` fills in the missing passwords, and `export` reads the students that are to be added."""

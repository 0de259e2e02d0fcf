#!/bin/sh
# The CGI program of the applications that store rows, each of which links to it under its own name.
# "?N" stores the row N, "?health" reads one row, and no query lists all. Row 0 is large, so that a backup of lost data
# is recognizably empty.
PATH=/usr/lib/postgresql/bin:/usr/bin:/bin
row=${QUERY_STRING:-}
[ "$row" = 0 ] && bytes=1000000 || bytes=2000

db() { psql -h /tmp -U postgres -XqAtc "$1"; }
ledger() { sqlite3 -cmd '.timeout 10000' /var/lib/ledger/rows.db "$1"; }

handle() {
  case ${0##*/}:$row in
    notes:) [ ! -e /data/rows ] || cat /data/rows ;;
    notes:health) ;;
    notes:*) head -c $bytes /dev/urandom >>/data/bodies && echo "$row" >>/data/rows && sync /data/bodies /data/rows /data ;;
    *:) ${0##*/} 'select id from rows' ;;
    *:health) ${0##*/} 'select id from rows limit 1' ;;
    db:*) db "insert into rows values ($row, repeat(md5(random()::text), $bytes / 40)) on conflict do nothing" ;;
    ledger:*) ledger "insert or ignore into rows values ($row, randomblob($bytes))" ;;
  esac
}

if output=$(handle 2>&1); then
  printf 'Content-Type: text/plain\r\n\r\n%s\nok\n' "$output"
else
  printf 'Status: 500 Failed\r\nContent-Type: text/plain\r\n\r\n%s\n' "$output"
  exit 1
fi

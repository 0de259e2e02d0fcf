#!/bin/sh
# PostgreSQL with its tables on one claim and its log on another. Frequent checkpoints keep both changing.
set -e
export PATH=/usr/lib/postgresql/bin:/bin PGDATA=/data/tables
if [ ! -d $PGDATA ]; then
  initdb --username=postgres --auth=trust --locale=C --data-checksums --waldir=/wal/log --wal-segsize=1 --no-sync
  printf '%s\n' 'create extension amcheck' 'create table rows (id int primary key, body text)' | postgres --single postgres
  printf '%s\n' shared_buffers=2MB min_wal_size=2MB max_wal_size=4MB checkpoint_timeout=30s jit=off \
    dynamic_shared_memory_type=mmap >>$PGDATA/postgresql.conf
  initdb --sync-only
fi
exec postgres -h '' -k /tmp

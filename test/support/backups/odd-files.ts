/** A directory with everything that an archive can lose, and a description to compare its copies. Requires root. */
import { runOrThrow } from '../../../lib/os/command.ts'

const CREATE = String.raw`
  mkdir -p deep/er empty read-only
  echo rows >deep/er/table; ln deep/er/table hard-link; echo x >read-only/file
  ln -s /etc/passwd absolute; ln -s ../../outside deep/relative; mkfifo pipe
  truncate -s 64M sparse; echo end >>sparse
  touch -- $'new\nline' $'latin-\xe9' 'ü "quoted" \\' --flag "$(printf 'n%.0s' {1..200})"
  chown -hR 999:70000 .; chown 33:33 hard-link
  setfattr -n user.checksum -v 0x00ff0a sparse
  chmod 4750 hard-link; chmod 555 read-only; chmod 700 .
  touch -h -d '2001-02-03 04:05:06.123456789' absolute deep sparse`

/** A script that describes the working directory. */
export const DESCRIBE_FILES = String.raw`{
  find . -printf '%p %y %m %U:%G %T@ %l\n' -type f -printf '%p %s %n\n' -exec md5sum {} + | LC_ALL=C sort
  getfattr -d -e hex sparse; find sparse -printf '%k\n' | awk '{ print ($1 < 1024) ? "has holes" : "is filled" }'
  } | cat -v`

export function shell(directory: string, script: string): Promise<string> {
  return runOrThrow('bash', ['-ec', script], { cwd: directory, timeoutMs: 60_000 })
}

export async function createOddFiles(directory: string): Promise<string> {
  await shell(directory, CREATE)
  return directory
}

export async function describeFiles(directory: string): Promise<string> {
  return (await shell(directory, DESCRIBE_FILES)).trim()
}

/** Shifts the wall clock of child processes with libfaketime. Go programs, such as etcd, ignore it. */
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { faketimeLibrary } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'

/** Offsets look like `+300d`. Processes that were started with `env` follow `set` within a second. */
export function fakeClock(initial: string) {
  const file = join(tempDir(), 'offset')
  const set = (offset: string) => {
    writeFileSync(`${file}.new`, offset)
    renameSync(`${file}.new`, file)
  }
  set(initial)
  const faked = { FAKETIME_TIMESTAMP_FILE: file, FAKETIME_CACHE_DURATION: '1', DONT_FAKE_MONOTONIC: '1' }
  return { set, env: { ...faked, LD_PRELOAD: faketimeLibrary() ?? '' } }
}

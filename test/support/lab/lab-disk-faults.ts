/**
 * Fills the agent's disk on a lab machine. The first call moves the data directory to a small tmpfs, which lasts until
 * the machine goes down. Data written to the tmpfs is then lost.
 */
export interface DiskFaults {
  fillDisk(machine: string): Promise<void>
  emptyDisk(machine: string): Promise<void>
  /** Skips machines that are down, because their tmpfs is already gone. */
  emptyAll(): Promise<void>
}

const DATA = '/var/lib/flotilla'
const SIZE = '8m'

/** The agent is paused while its directory is swapped, so that no write is lost. */
const EXCHANGE = `set -e
mountpoint -q ${DATA} && exit 0
systemctl kill --kill-whom=main --signal=STOP flotilla-agent.service
trap 'systemctl kill --kill-whom=main --signal=CONT flotilla-agent.service' EXIT
cp -a ${DATA} /tmp/exchanged
mount -t tmpfs -o size=${SIZE},mode=700 tmpfs ${DATA}
cp -a /tmp/exchanged/. ${DATA}/
rm -rf /tmp/exchanged`

/** Uses decreasing block sizes, because a failed write leaves some space free. */
const FILL = `for size in 1M 64k 4k 1; do
  until ! head -c $size /dev/zero >>${DATA}/ballast; do :; done 2>/dev/null
done
! echo full 2>/dev/null >${DATA}/probe; rm -f ${DATA}/probe`

export function diskFaults(inside: (machine: string, script: string) => Promise<string>): DiskFaults {
  const filled = new Set<string>()
  const empty = async (machine: string): Promise<void> => {
    await inside(machine, `rm -f ${DATA}/ballast`)
    filled.delete(machine)
  }
  return {
    fillDisk: async (machine) => {
      await inside(machine, EXCHANGE)
      filled.add(machine)
      await inside(machine, FILL)
    },
    emptyDisk: empty,
    emptyAll: async () => void (await Promise.allSettled([...filled].map(empty))),
  }
}

/** Parsing /proc, and computing rates from two samples. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  busyNs,
  defaultInterface,
  diskTraffic,
  machineMemory,
  parseNetDev,
  processUsage,
} from '../../../../node-agent/stats/proc.ts'
import type { UsageSample } from '../../../../node-agent/stats/sample.ts'
import { summarize } from '../../../../node-agent/stats/summarize.ts'

const test = suite('load: /proc')

test('idle and I/O wait time is not busy time', () => {
  assert.is(busyNs('cpu  1 2 3 1000 1000 4 5 9 0 0\ncpu0 1 1 1 1 1 1 1 1 0 0\n'), 150_000_000)
  assert.is(busyNs(''), undefined)
})

test('reclaimable memory is not in the working set', () => {
  const text = 'MemTotal:  1000 kB\nMemFree:   400 kB\nInactive:  150 kB\nAnonPages:  50 kB\nInactive(file):   100 kB\n'
  assert.equal(machineMemory(text), { usageBytes: 614_400, workingSetBytes: 512_000, rssBytes: 51_200 })
  assert.is(machineMemory(''), undefined)
})

test('traffic is read per interface, and the default interface is found', () => {
  const head = 'Inter-|   Receive                            |  Transmit\n face |bytes    packets errs drop\n'
  const rows =
    '    lo:    9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n  eth0: 1234      5    6    0 0 0 0 0   78  9 10 0 0 0 0 0\n'
  assert.equal(parseNetDev(head + rows), [{ name: 'eth0', rxBytes: 1234, rxErrors: 6, txBytes: 78, txErrors: 10 }])
  assert.is(defaultInterface('Iface\tDestination\tGateway\nbr0\t000A000A\t0\neth0\t00000000\t0100000A\n'), 'eth0')
})

test('only whole disks are counted', () => {
  const disks = ' 254 0 vda 9 0 4 0 9 0 10 0 0 0 0\n 254 1 vda1 9 0 4 0 9 0 10 0 0 0 0\n   7 0 loop0 9 0 9 0 9 0 9 0\n'
  assert.equal(
    diskTraffic(disks, (name) => name === 'vda'),
    { readBytes: 2_048, writtenBytes: 5_120 },
  )
})

test('the CPU time of a process includes its reaped children, whatever its name', () => {
  const stat = `7 (a) b (c) S 1 7 7 0 -1 0 0 0 0 0 10 20 30 40 20 0 3 0 99 0 0`
  const status = 'Name:\ta\nVmRSS:\t    12 kB\nRssAnon:\t     5 kB\nThreads:\t3\n'
  assert.equal(processUsage(stat, status), { cpuNs: 1e9, residentBytes: 12_288, privateBytes: 5_120, threads: 3 })
  assert.is(processUsage(stat, ''), undefined)
})

const sample = (atMs: number, units: Readonly<Record<string, number>>): UsageSample => ({
  atMs,
  time: '2026-01-01T00:00:00.000Z',
  interfaces: [],
  defaultInterface: undefined,
  pods: [],
  disks: { readBytes: 0, writtenBytes: 0 },
  machine: { cpuNs: atMs * 1e6, capacityBytes: 100, memory: { usageBytes: 70, workingSetBytes: 60, rssBytes: 50 } },
  units: new Map(Object.entries(units).map(([name, cpuNs]) => [name, { cpuNs }])),
})

test('current usage is the difference of two samples', () => {
  const { node, units, windowMs } = summarize(
    'm1',
    sample(1000, { same: 5e8, anew: 9e9 }),
    sample(3000, { same: 15e8, anew: 1, fresh: 9e9 }),
  )
  assert.is(windowMs, 2000)
  assert.is(node.cpu?.usageNanoCores, 1e9)
  assert.is(node.memory?.availableBytes, 40)
  assert.equal(
    units.map(({ name, cpu }) => [name, cpu?.usageNanoCores]),
    [
      ['same', 5e8],
      ['anew', 0],
      ['fresh', 0],
    ],
  )
})

test.run()

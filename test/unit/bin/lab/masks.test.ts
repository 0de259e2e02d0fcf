import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { generatorsToMask, unitsToMask } from '../../../../bin/lab/machine-disk.ts'

const test = suite('masks')

test('needed units are not masked', () => {
  const needed = [
    'dbus.service',
    'dbus-broker.service',
    'systemd-journald.socket',
    'systemd-tmpfiles-setup.service',
    'systemd-logind.service',
    'cryptsetup.target',
  ]
  const masked = unitsToMask(needed)
  assert.equal(
    needed.filter((unit) => masked.includes(unit)),
    [],
  )
})

test('other wanted units are masked, without duplicates', () => {
  const masked = unitsToMask(['plymouth-read-write.service', 'systemd-udevd.service', 'getty.target', 'rpcbind.socket'])
  for (const unit of ['plymouth-read-write.service', 'rpcbind.socket', 'getty.target', 'systemd-udevd.service'])
    assert.is(masked.filter((other) => other === unit).length, 1, unit)
})

test('generators that a machine does not need are masked', () => {
  const present = ['systemd-fstab-generator', 'systemd-gpt-auto-generator', 'postgresql-generator']
  assert.equal(generatorsToMask(present), ['postgresql-generator', 'systemd-gpt-auto-generator'])
})

test.run()

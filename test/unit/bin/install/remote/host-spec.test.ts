import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseHostSpecs } from '../../../../../bin/install/remote/host-spec.ts'
import { chooseServerCount } from '../../../../../bin/install/remote/init.ts'

const test = suite('the hosts on the command line')

test('a host has a name, an address and labels, and may be repeated', () => {
  const text = 'ssh://root@[2001:db8::1]:22,name=db,address=2001:db8::2,label=a.dev/b=c,label=d='
  assert.equal(parseHostSpecs([text, text]), [
    { target: 'ssh://root@[2001:db8::1]:22', name: 'db', address: '2001:db8::2', labels: { 'a.dev/b': 'c', d: '' } },
  ])
})

test('each mistake is explained', () => {
  const mistakes = {
    'a,b': /separate hosts with spaces/,
    'a name=x': /without spaces/,
    'a,name=Web_1': /lowercase/,
    'a,name=x,name=y': /given twice/,
    'a,address=10.0.0.1/24': /expected an IP address/,
    'a,address=127.0.0.1': /cannot reach/,
    'a,label=zone': /has no value/,
    'a a,name=x': /listed twice/,
  }
  for (const [line, error] of Object.entries(mistakes)) assert.throws(() => parseHostSpecs(line.split(' ')), error)
})

test('a new fleet has three servers if it can, and never two', () => {
  assert.equal(
    [1, 2, 3, 4, 7].map((count) => chooseServerCount(count, undefined)),
    [1, 1, 3, 3, 3],
  )
  assert.is(chooseServerCount(7, '5'), 5)
  assert.throws(() => chooseServerCount(2, '3'), /needs 3 hosts/)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createHangGuard } from '../../../node-agent/hang-guard.ts'

const test = suite('hang guard')

test('a hung read fails only its own subject, which is not read again until it returns', async () => {
  const guard = createHangGuard(1)
  let resume = (): void => {}
  const hung = new Promise<string>((resolve) => {
    resume = () => resolve('late')
  })
  const read = async (): Promise<string> => 'content'
  assert.match(await guard('/a', () => hung).catch(String), '/a does not respond')
  assert.match(await guard('/a', read).catch(String), '/a does not respond')
  assert.is(await guard('/b', read), 'content')
  resume()
  await hung
  assert.is(await guard('/a', read), 'content')
})

test.run()

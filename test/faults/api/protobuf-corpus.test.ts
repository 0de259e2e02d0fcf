// deadline: 300 s
/** Compares the decoder with the JSON and protobuf pairs, with every field set, that ship with Kubernetes' API types. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeProtobuf } from '../../../api-server/http/protobuf/index.ts'
import { MESSAGES } from '../../../api-server/http/protobuf/tables.ts'
import { API_TYPES, goPackage } from '../../support/kubernetes-sources.ts'

const test = suite('protobuf corpus')

test('every kind decodes to the JSON that Go writes for it', () => {
  const directory = goPackage(API_TYPES, 'api/testdata/HEAD')
  let compared = 0
  for (const file of readdirSync(directory).filter((name) => name.endsWith('.pb'))) {
    const expected = JSON.parse(readFileSync(join(directory, file.replace(/pb$/, 'json')), 'utf8'))
    if (!MESSAGES.has(`${expected.apiVersion}.${expected.kind}`) && expected.kind !== 'DeleteOptions') continue
    assert.equal(decodeProtobuf(readFileSync(join(directory, file))), expected, file)
    compared++
  }
  assert.ok(compared > 70, `compared only ${compared} kinds`)
})

test.run()

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RequestReader } from '../../../../../lib/http/legacy-parser/reader.ts'

const test = suite('requests rewritten for node:http')

const REQUESTS =
  'PUT /\xc3\xa9 HTTP/1.1\nHost: x\nContent-Length: 4\n\n\n\na\xe9' +
  '\r\nPOST /b HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3 ;x\r\n\r\n\xff\r\n0\r\nT: u\r\n\r\n' +
  'frob /c HTTP/1.0\r\nX: a\r\n  b \xa0\r\n\r\n'
const READ =
  'PUT /%C3%A9 HTTP/1.1\r\nHost: x\r\nContent-Length: 4\r\n\r\n\n\na\xe9' +
  'POST /b HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n\r\n\xff\r\n0\r\n\r\n' +
  'PATCH /c HTTP/1.0\r\nX: a b \xa0\r\n\r\n'

function rewritten(text: string, pieceBytes: number): string {
  const reader = new RequestReader()
  const pieces: Buffer[] = []
  for (let at = 0; at < text.length; at += pieceBytes)
    pieces.push(reader.push(Buffer.from(text.slice(at, at + pieceBytes), 'latin1')))
  return Buffer.concat(pieces).toString('latin1')
}

test('the output does not depend on chunk boundaries', () => {
  for (let bytes = 1; bytes <= REQUESTS.length; bytes += 1)
    assert.is(rewritten(REQUESTS, bytes), READ, `in pieces of ${bytes}`)
})

test('nothing is read after invalid input', () => {
  for (const text of [
    'GET / HTTP/1.1\r\nHost: x\nY: z\r\n\r\n',
    'POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n',
  ])
    for (const bytes of [1, 7, 1_000]) assert.match(rewritten(text + REQUESTS, bytes), /^[^\0]*\0$/)
})

test.run()

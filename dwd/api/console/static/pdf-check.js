// Decides whether a PDF may hold a script. Chromium's viewer runs those even under the policy `sandbox`.
//
// A script needs the name /JS or /XFA, in the file itself or in a compressed object stream. Viewers repair damaged files
// in different ways, so this searches all bytes without parsing them, and distrusts any object stream that is unusual.
"use strict";
{
  const INFLATED_BYTES_MAX = 64 << 20;
  const SPACE = "[\\0\\t\\n\\f\\r \\u20ac\\xff]"; // the last two are the bytes 0x80 and 0xff, which a viewer may skip
  const decode = (bytes) => new TextDecoder("latin1").decode(bytes);

  // A letter of a name can be written as #4A. A malformed escape is taken for any letter.
  function matchName(name) {
    const matchLetter = (letter) => {
      const code = letter.charCodeAt(0).toString(16);
      return `(?:${letter}|#(?:${code}|${code.toUpperCase()}|(?![0-9A-Fa-f]{2})[^]{2}))`;
    };
    return `/${[...name].map(matchLetter).join("")}`;
  }

  const SCRIPT = new RegExp(`${matchName("JS")}(?:${SPACE}*[(<%]|${SPACE}+[\\d+.-])|${matchName("XFA")}(?:${SPACE}|[[<%])`);
  const ENCRYPTION = new RegExp(matchName("Encrypt"));
  const OBJECT_STREAM = new RegExp(`${matchName("ObjStm")}|${matchName("First")}\\s+\\d+\\s*[/>]`);
  const ENTRY = String.raw`/(?:Type\s*/ObjStm|(?:N|First|Length|Extends)\s+\d+(?:\s+\d+\s+R)?|Filter\s*(?:/FlateDecode|\[\s*/FlateDecode\s*\]))`;
  const PLAIN_HEADER = new RegExp(String.raw`[\r\n]\d+ \d+ obj\s*<<(?:\s*${ENTRY}){4,6}\s*>>\s*stream\r?\n`, "g");

  // Returns null unless the bytes are one whole zlib stream, followed by at most a line ending.
  async function inflate(bytes, bytesMax) {
    for (const spare of [1, 2, 0]) {
      const stream = new Blob([bytes.subarray(0, bytes.length - spare)]).stream().pipeThrough(new DecompressionStream("deflate"));
      const content = await dwd.readAtMost(stream, bytesMax + 1).catch(() => null);
      if (content) return content.length > bytesMax ? null : decode(content);
    }
    return null;
  }

  dwd.mayHoldScript = async (bytes) => {
    const text = decode(bytes), isEncrypted = ENCRYPTION.test(text);
    if (SCRIPT.test(text) || OBJECT_STREAM.test(text.replace(PLAIN_HEADER, "\n"))) return true;
    let bytesLeft = INFLATED_BYTES_MAX;
    for (const { 0: header, index } of text.matchAll(PLAIN_HEADER)) {
      if (isEncrypted) return true;
      if (!header.includes("/Filter")) continue;
      const start = index + header.length;
      const content = await inflate(bytes.subarray(start, text.indexOf("endstream", start)), bytesLeft);
      if (content === null || SCRIPT.test(content) || OBJECT_STREAM.test(content)) return true;
      bytesLeft -= content.length;
    }
    return false;
  };
}

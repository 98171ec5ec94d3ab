// Computes vectors.json from docs/internals/protocol.md with the OpenSSL of Node.js: node vectors.js > vectors.json
const crypto = require("crypto");

const label = "tributary secure sum 1";
const sha256 = (text) => crypto.createHash("sha256").update(text).digest();
const pkcs8 = Buffer.from("302e020100300506032b656e04220420", "hex");
const keyOf = (seed) => crypto.createPrivateKey({ key: Buffer.concat([pkcs8, sha256(seed)]), format: "der", type: "pkcs8" });
const publicText = (key) => crypto.createPublicKey(key).export({ format: "der", type: "spki" }).subarray(-32).toString("base64");
const agree = (a, b) => crypto.diffieHellman({ privateKey: a, publicKey: crypto.createPublicKey(b) });

const sites = ["s0", "s1", "s2"].map((name) => ({ name, lasting: keyOf(`lasting ${name}`), session: keyOf(`session ${name}`) }));
const lines = [label, sha256("job").toString("hex"), sha256("params").toString("hex"), "2 7 1"];
lines.push(...sites.map((s) => `${s.name} ${publicText(s.lasting)} ${publicText(s.session)}`));
const salt = sha256(lines.join("\n") + "\n");

// Each site masks the words -3, -2, ... as chunk 5.
const vectors = {};
for (const site of sites) {
  const words = BigInt64Array.from({ length: 2501 }, (_, i) => BigInt(i - 3));
  for (const other of sites.filter((s) => s !== site)) {
    const secrets = Buffer.concat([agree(site.lasting, other.lasting), agree(site.session, other.session)]);
    const key = crypto.hkdfSync("sha256", secrets, salt, [label, ...[site.name, other.name].sort()].join(" "), 32);
    const counter = Buffer.alloc(16);
    counter.writeBigUInt64BE(5n);
    const stream = crypto.createCipheriv("aes-256-ctr", Buffer.from(key), counter).update(Buffer.alloc(8 * words.length));
    words.forEach((_, i) => (words[i] += (site.name < other.name ? 1n : -1n) * stream.readBigInt64LE(8 * i)));
  }
  const payload = Buffer.from(words.buffer);
  vectors[site.name] = { salt: salt.toString("hex"), start: payload.toString("hex", 0, 16), sha256: sha256(payload).toString("hex") };
}
console.log(JSON.stringify(vectors, null, 2));

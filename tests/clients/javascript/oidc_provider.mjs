// A certified OpenID provider on loopback, with its own login and consent pages. Any password is accepted.
// Arguments: the port, and the redirect URI of the client "dwd". A login that begins with "admin" is in that group.
import Provider from "oidc-provider";

const [port, redirect] = process.argv.slice(-2);
const provider = new Provider(`http://localhost:${port}`, {
  clients: [
    {
      client_id: "dwd",
      token_endpoint_auth_method: "none",
      redirect_uris: [redirect],
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
    },
  ],
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  conformIdTokenClaims: false,
  features: { deviceFlow: { enabled: true } },
  findAccount: (_, accountId) => ({
    accountId,
    claims: () => ({ sub: accountId, preferred_username: accountId, groups: [accountId.split("-")[0]] }),
  }),
});
provider.listen(port, "127.0.0.1", () => console.log("listening"));

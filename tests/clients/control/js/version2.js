// AWS's SDK for JavaScript v2, which does not sign Content-Type: one call in JSON, and one as a form.
"use strict";
const CloudHSMV2 = require("aws-sdk/clients/cloudhsmv2");
const STS = require("aws-sdk/clients/sts");

async function main() {
  const api = new CloudHSMV2({ endpoint: process.env.AWS_ENDPOINT_URL_CLOUDHSM_V2 });
  const sts = new STS({ endpoint: process.env.AWS_ENDPOINT_URL_STS });
  const { Clusters } = await api.describeClusters().promise();
  const { Arn } = await sts.getCallerIdentity().promise();
  console.log(Clusters[0].ClusterId, Arn);
}

main();

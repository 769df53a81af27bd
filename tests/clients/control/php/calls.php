<?php
// AsyncAws, the SDK for PHP that Debian has. Like AWS's own, it does not sign Content-Type.
require 'AsyncAws/Core/autoload.php';

use AsyncAws\Core\{AbstractApi, Request, Stream\StringStream};

// It has no generated client for CloudHSM.
final class CloudHsm extends AbstractApi
{
    public function call(string $operation): array
    {
        $headers = ['Content-Type' => 'application/x-amz-json-1.1', 'X-Amz-Target' => "BaldrApiService.$operation"];
        return $this->getResponse(new Request('POST', '/', [], $headers, StringStream::create('{}')))->toArray();
    }

    protected function getEndpointMetadata(?string $region): array
    {
        return ['signRegion' => $region, 'signService' => 'cloudhsm', 'signVersions' => ['v4']];
    }
}

$settings = ['endpoint' => getenv('AWS_ENDPOINT_URL_CLOUDHSM_V2'), 'region' => getenv('AWS_REGION'),
    'accessKeyId' => getenv('AWS_ACCESS_KEY_ID'), 'accessKeySecret' => getenv('AWS_SECRET_ACCESS_KEY')];
echo (new CloudHsm($settings))->call('DescribeClusters')['Clusters'][0]['ClusterId'], "\n";

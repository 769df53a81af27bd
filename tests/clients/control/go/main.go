// Imitates Terraform's AWS provider for a cluster with two HSMs: apply, plan, destroy. It uses the provider's SDK,
// whose parser follows the model strictly.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/cloudhsmv2"
	"github.com/aws/aws-sdk-go-v2/service/cloudhsmv2/types"
)

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func expect(holds bool, what string, values ...any) {
	if !holds {
		log.Panicf(what, values...)
	}
}

// As the provider finds a cluster: by a filter, over pages.
func find(api *cloudhsmv2.Client, id string) *types.Cluster {
	input := &cloudhsmv2.DescribeClustersInput{Filters: map[string][]string{"clusterIds": {id}}}
	pages := cloudhsmv2.NewDescribeClustersPaginator(api, input)
	for pages.HasMorePages() {
		for _, cluster := range must(pages.NextPage(ctx)).Clusters {
			if aws.ToString(cluster.ClusterId) == id {
				return &cluster
			}
		}
	}
	return nil
}

func await(api *cloudhsmv2.Client, id string, reached func(*types.Cluster) bool) *types.Cluster {
	for range 1200 {
		if cluster := find(api, id); reached(cluster) {
			return cluster
		}
		time.Sleep(50 * time.Millisecond)
	}
	log.Panicf("it does not come: %+v", find(api, id))
	return nil
}

func activeHsms(count int) func(*types.Cluster) bool {
	return func(cluster *types.Cluster) bool {
		active := 0
		for _, hsm := range cluster.Hsms {
			if hsm.State == types.HsmStateActive {
				active++
			}
		}
		return active == count && len(cluster.Hsms) == count
	}
}

func main() {
	configuration := must(config.LoadDefaultConfig(ctx))
	api := cloudhsmv2.NewFromConfig(configuration)
	subnets := os.Args[1:]

	// Apply.
	made := must(api.CreateCluster(ctx, &cloudhsmv2.CreateClusterInput{
		HsmType:   aws.String("hsm2m.medium"),
		Mode:      types.ClusterModeNonFips,
		SubnetIds: subnets,
		TagList:   []types.Tag{{Key: aws.String("Name"), Value: aws.String("terraform")}},
	})).Cluster
	id := aws.ToString(made.ClusterId)
	expect(made.State == types.ClusterStateCreateInProgress, "state %v", made.State)
	expect(time.Since(*made.CreateTimestamp).Abs() < time.Hour, "time %v", made.CreateTimestamp)
	cluster := await(api, id, func(c *types.Cluster) bool { return c.State == types.ClusterStateUninitialized })
	expect(len(cluster.SubnetMapping) == len(subnets), "subnets %v", cluster.SubnetMapping)
	var zones []string
	for zone := range cluster.SubnetMapping {
		zones = append(zones, zone)
	}
	interfaces := map[string]string{}
	for count, zone := range zones[:2] {
		hsm := must(api.CreateHsm(ctx, &cloudhsmv2.CreateHsmInput{
			ClusterId: aws.String(id), AvailabilityZone: aws.String(zone),
		})).Hsm
		cluster = await(api, id, activeHsms(count+1))
		interfaces[aws.ToString(hsm.EniId)] = aws.ToString(hsm.EniIp)
	}
	expect(aws.ToString(cluster.Certificates.ClusterCsr) != "", "no request")

	// Plan: nothing differs from the applied state.
	for range 3 {
		again := find(api, id)
		expect(again.State == types.ClusterStateUninitialized && again.Mode == types.ClusterModeNonFips, "%+v", again)
		expect(aws.ToString(again.SecurityGroup) == aws.ToString(made.SecurityGroup), "%+v", again)
		for _, hsm := range again.Hsms {
			expect(interfaces[aws.ToString(hsm.EniId)] == aws.ToString(hsm.EniIp), "%+v", hsm)
		}
		tags := must(api.ListTags(ctx, &cloudhsmv2.ListTagsInput{ResourceId: aws.String(id)})).TagList
		expect(len(tags) == 1 && aws.ToString(tags[0].Value) == "terraform", "%v", tags)
	}

	// Missing resources and forbidden calls have their own error types.
	_, err := api.DeleteCluster(ctx, &cloudhsmv2.DeleteClusterInput{ClusterId: aws.String("cluster-abcdefghijk")})
	var absent *types.CloudHsmResourceNotFoundException
	expect(errors.As(err, &absent) && absent.ErrorMessage() != "", "%v", err)
	_, err = api.DeleteCluster(ctx, &cloudhsmv2.DeleteClusterInput{ClusterId: aws.String(id)})
	var invalid *types.CloudHsmInvalidRequestException
	expect(errors.As(err, &invalid) && invalid.ErrorMessage() != "", "%v", err)

	// Destroy.
	for _, hsm := range find(api, id).Hsms {
		must(api.DeleteHsm(ctx, &cloudhsmv2.DeleteHsmInput{ClusterId: aws.String(id), HsmId: hsm.HsmId}))
	}
	await(api, id, activeHsms(0))
	must(api.DeleteCluster(ctx, &cloudhsmv2.DeleteClusterInput{ClusterId: aws.String(id)}))
	await(api, id, func(c *types.Cluster) bool { return c == nil })
	fmt.Println("applied, planned, destroyed")
	readMetrics()
}
